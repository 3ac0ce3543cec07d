// Package connect connects a command to the client ports of a cluster, Holdfast or etcd. It has
// etcdctl's connection flags, and a connection that logs in and moves between endpoints.
package connect

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/holdfastdb/holdfast/services/certs"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/grpcclient"
	"github.com/holdfastdb/holdfast/services/host"
)

// Flags holds the connection settings for one cluster.
type Flags struct {
	// Endpoints are client URLs or host:port addresses.
	Endpoints []string
	TLS       certs.Config
	// User is a name, or name:password if neither Password nor PasswordFile is set.
	User, Password, PasswordFile string

	prefix string
}

// Declare adds the flags to f. With a prefix such as "from-", the endpoints are --from and the other
// flags --from-cacert, --from-user and so on. endpoints is the default.
func Declare(f *pflag.FlagSet, prefix string, endpoints ...string) *Flags {
	c := &Flags{prefix: prefix}
	f.StringSliceVar(&c.Endpoints, c.endpointsFlag(), endpoints, "Comma-separated client URLs or host:port addresses. At least one must respond.")
	f.Lookup(c.endpointsFlag()).Annotations = map[string][]string{prefixAnnotation: {prefix}}
	f.StringVar(&c.TLS.CAFile, prefix+"cacert", "", "CA bundle `file` that verifies the servers. Defaults to the system's.")
	f.StringVar(&c.TLS.CertFile, prefix+"cert", "", "Client certificate `file`.")
	f.StringVar(&c.TLS.KeyFile, prefix+"key", "", "Private key `file` of --"+prefix+"cert.")
	f.BoolVar(&c.TLS.SkipServerVerification, prefix+"insecure-skip-tls-verify", false, "Accept any server certificate, such as one from --auto-tls.")
	f.StringVar(&c.User, prefix+"user", "", "User to log in as, as `name[:password]`. Logging in needs a quorum; a certificate does not.")
	f.StringVar(&c.Password, prefix+"password", "", "Password of --"+prefix+"user, whose name may then contain colons.")
	f.StringVar(&c.PasswordFile, prefix+"password-file", "", "Read --"+prefix+"password from this `file`, which keeps it out of the process list.")
	return c
}

func (c *Flags) endpointsFlag() string {
	if c.prefix == "" {
		return "endpoints"
	}
	return strings.TrimSuffix(c.prefix, "-")
}

// Dialer connects to single endpoints.
type Dialer struct {
	store *certs.Store
	// preferTLS is true if a TLS flag is set. As in etcdctl, endpoints without a scheme then use TLS.
	preferTLS bool
	user      string
	password  *password
	prefix    string       // of the flags
	received  atomic.Int64 // bytes
}

// Dialer reads the credential files. logger receives the results of reloading the TLS files. Errors
// are of kind failure.Config.
func (c *Flags) Dialer(logger *slog.Logger) (*Dialer, error) {
	d := &Dialer{user: c.User, password: &password{file: c.PasswordFile, known: []string{c.Password}}, prefix: c.prefix}
	switch {
	case c.PasswordFile != "" && (c.User == "" || c.Password != ""):
		return nil, failure.New(failure.Config, fmt.Sprintf("--%[1]spassword-file needs --%[1]suser and excludes --%[1]spassword", c.prefix))
	case c.PasswordFile != "":
		text, err := readPassword(c.PasswordFile)
		if err != nil {
			return nil, failure.Wrap(failure.Config, "cannot read --"+c.prefix+"password-file", err)
		}
		d.password.known[0] = text
	case c.Password == "":
		d.user, d.password.known[0], _ = strings.Cut(c.User, ":")
	}
	var err error
	d.store, err = certs.Load(c.TLS, logger)
	d.preferTLS = c.TLS.CAFile != "" || c.TLS.CertFile != "" || c.TLS.SkipServerVerification
	return d, err
}

// pings does not set PermitWithoutStream, because servers close a client connection that sends keepalive
// pings while it has no call in progress.
var pings = keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}

// Dial returns a connection to one endpoint. It connects in the background and does not log in.
func (d *Dialer) Dial(endpoint string) (*grpc.ClientConn, error) {
	explained, from := diagnosis{d, d.address(endpoint)}, host.Current()
	return grpcclient.Dial(grpcclient.Config{TLS: d.secure, Options: []grpc.DialOption{
		grpc.WithKeepaliveParams(pings),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			socket, err := config.ParseSocket(explained.target)
			if err != nil { // grpcclient leaves an address without a port to the dialer
				socket = config.Socket{Network: "tcp", Address: address}
			}
			return d.dialResponsive(ctx, from, socket)
		}),
		grpc.WithUnaryInterceptor(explained.unary), grpc.WithStreamInterceptor(explained.stream),
	}}, explained.target)
}

func (d *Dialer) address(endpoint string) string {
	if d.preferTLS && !strings.Contains(endpoint, "://") {
		endpoint = "https://" + strings.TrimSpace(endpoint)
	}
	return config.DialAddress(endpoint)
}

func (d *Dialer) secure(conn net.Conn, serverName string) *tls.Conn {
	settings := d.store.ClientConfig()
	settings.ServerName, settings.NextProtos = serverName, []string{"h2"}
	return tls.Client(conn, settings)
}
