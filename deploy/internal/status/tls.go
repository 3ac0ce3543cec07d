package status

import (
	"crypto/tls"
	"log/slog"
	"net"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/certs"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/grpcclient"
)

// declareTLS declares etcdctl's TLS flags.
func declareTLS(f *pflag.FlagSet) *certs.Config {
	c := &certs.Config{}
	f.StringVar(&c.CAFile, "cacert", "", "CA bundle `file` that verifies the servers. Defaults to the system's.")
	f.StringVar(&c.CertFile, "cert", "", "Client certificate `file`.")
	f.StringVar(&c.KeyFile, "key", "", "Private key `file` of --cert.")
	f.BoolVar(&c.SkipServerVerification, "insecure-skip-tls-verify", false, "Accept any server certificate, such as one from --auto-tls.")
	return c
}

// dialer connects to client ports.
type dialer struct {
	store *certs.Store
	// preferTLS is true if a TLS flag is set. As in etcdctl, endpoints without a scheme then use TLS.
	preferTLS bool
	login     *login
}

func newDialer(c *certs.Config) (dialer, error) {
	store, err := certs.Load(*c, slog.New(slog.DiscardHandler))
	return dialer{store: store, preferTLS: c.CAFile != "" || c.CertFile != "" || c.SkipServerVerification}, err
}

func (d dialer) dial(endpoint string) (*grpc.ClientConn, error) {
	if d.preferTLS && !strings.Contains(endpoint, "://") {
		endpoint = "https://" + strings.TrimSpace(endpoint)
	}
	return grpcclient.Dial(grpcclient.Config{TLS: d.client}, config.DialAddress(endpoint))
}

func (d dialer) client(conn net.Conn, serverName string) *tls.Conn {
	settings := d.store.ClientConfig()
	settings.ServerName, settings.NextProtos = serverName, []string{"h2"}
	return tls.Client(conn, settings)
}
