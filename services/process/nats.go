package process

import (
	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// NATSFiles names the files that secure the connection to NATS. Each may be empty.
type NATSFiles struct {
	CA, Cert, Key string // TLS
	Creds, NKey   string // at most one of them
}

func (n *NATSFiles) declare(f *pflag.FlagSet) {
	f.StringVar(&n.CA, "nats-ca-file", "", "PEM `file` of the CAs that verify the NATS servers. Makes TLS mandatory. Defaults to the system's CAs.")
	f.StringVar(&n.Cert, "nats-cert-file", "", "PEM `file` of the client certificate to present to NATS. Makes TLS mandatory.")
	f.StringVar(&n.Key, "nats-key-file", "", "PEM `file` of the private key of --nats-cert-file.")
	f.StringVar(&n.Creds, "nats-creds-file", "", "NATS credentials `file`, with a user JWT and its seed.")
	f.StringVar(&n.NKey, "nats-nkey-file", "", "NKey seed `file` of the NATS user.")
}

// Bus connects to the servers of --nats-url in the background. It returns nil if there are none.
func (p *Process) Bus() (bus.Bus, error) {
	flags := p.program.Flags
	if *flags.NATSURL == "" {
		return nil, nil
	}
	config := bus.NATSConfig{URL: *flags.NATSURL, Name: *flags.Name, Logger: p.Logger, Metrics: p.Metrics, Limits: bus.Limits{}.Scaled(p.Memory.Scale)}
	config.Restricted = func() bool { return p.Network.Guard().Restriction().Any() }
	if files := flags.NATSFiles; files != nil {
		config.CredsFile, config.NKeyFile = files.Creds, files.NKey
		if files.CA != "" || files.Cert != "" || files.Key != "" {
			var err error
			config.TLS, err = p.Network.LoadTLS("nats", certs.Config{CAFile: files.CA, CertFile: files.Cert, KeyFile: files.Key})
			if err != nil {
				return nil, err
			}
		}
	}
	nats, err := bus.NewNATS(config)
	if err != nil {
		return nil, err
	}
	p.Defer(nats.Close)
	p.Network.AddWarning(func() string {
		if !nats.Connected() || !bus.Exposed(nats) {
			return ""
		}
		return "NATS admits callers without credentials while clients are restricted, so changes use direct streams: " +
			"make every NATS user log in, and set --nats-creds-file, --nats-nkey-file or --nats-cert-file"
	})
	return nats, nil
}
