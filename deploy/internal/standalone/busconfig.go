package standalone

import (
	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

// busSettings configures the embedded NATS server.
type busSettings struct {
	listen                    string // empty if there is no server
	certFile, keyFile, caFile string
	usersFile                 string
}

func (s *busSettings) declare(f *pflag.FlagSet) {
	f.StringVar(&s.listen, "bus-listen", "", "host:port on which an embedded NATS server accepts external subscribers. Off if empty.")
	f.StringVar(&s.certFile, "bus-cert-file", "", "PEM `file` of the certificate of the embedded NATS server. Makes TLS mandatory for subscribers.")
	f.StringVar(&s.keyFile, "bus-key-file", "", "PEM `file` of the private key of --bus-cert-file.")
	f.StringVar(&s.caFile, "bus-trusted-ca-file", "", "PEM `file` of CAs. Every subscriber must present a certificate that one of them signed.")
	f.StringVar(&s.usersFile, "bus-users-file", "",
		"Subscribers must log in as a user in this `file`. Each line has NAME:PASSWORD or a public NKey, followed by the allowed subjects.")
}

func (s *busSettings) validate() error {
	switch {
	case (s.certFile == "") != (s.keyFile == ""):
		return failure.New(failure.Config, "--bus-cert-file and --bus-key-file must be set together")
	case s.caFile != "" && s.certFile == "":
		return failure.New(failure.Config, "--bus-trusted-ca-file needs TLS: set --bus-cert-file and --bus-key-file")
	}
	return nil
}

// demandsCredentials reports whether subscribers need a certificate or a login.
func (s *busSettings) demandsCredentials() bool { return s.caFile != "" || s.usersFile != "" }
