// Package connect connects a command to the client ports of a cluster, Holdfast or etcd. It has
// etcdctl's connection flags, a connection that logs in and moves between endpoints, and [Command], which gives a
// command its endpoints, logs and progress.
package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// Flags holds the connection settings for one cluster.
type Flags struct {
	// Endpoints are client URLs or host:port addresses.
	Endpoints []string
	TLS       certs.Config
	// User is a name, or name:password if neither Password nor PasswordFile is set.
	User, Password, PasswordFile string

	prefix string
	// token replaces the login if it is not empty.
	token string
	// plaintext is the value of --insecure-transport, or nil.
	plaintext *bool
	// serverName, if not empty, replaces the endpoint's host as the name that a server's certificate must have.
	serverName string
	// timeouts is shared by the clusters of a command. It is nil unless Declare has made the Flags.
	timeouts *timeouts
	// asked is set once the user has been asked for the password.
	asked bool
}

// timeouts holds the values of --dial-timeout, --keepalive-time and --keepalive-timeout.
type timeouts struct{ dial, keepalive, keepaliveResponse time.Duration }

var defaultTimeouts = timeouts{dial: silenceMax, keepalive: 10 * time.Second, keepaliveResponse: 5 * time.Second}

// endpointsValue is the value of a cluster's endpoints flag, through which the package finds the clusters of a command.
type endpointsValue struct {
	pflag.Value
	cluster *Flags
}

// clustersOf returns the clusters that were declared in f.
func clustersOf(f *pflag.FlagSet) (clusters []*Flags) {
	f.VisitAll(func(flag *pflag.Flag) {
		if value, ok := flag.Value.(endpointsValue); ok {
			clusters = append(clusters, value.cluster)
		}
	})
	return clusters
}

// declareTimeouts declares the flags that apply to all clusters of a command, unless it has them already.
func declareTimeouts(f *pflag.FlagSet) *timeouts {
	if others := clustersOf(f); others != nil {
		return others[0].timeouts
	}
	t := defaultTimeouts
	f.DurationVar(&t.dial, "dial-timeout", t.dial, "Time to wait for an endpoint to accept a connection.")
	f.DurationVar(&t.keepalive, "keepalive-time", t.keepalive,
		"Time without a response after which a connection is pinged; at least 10s.")
	f.DurationVar(&t.keepaliveResponse, "keepalive-timeout", t.keepaliveResponse,
		"Time to wait for the response to a ping.")
	return &t
}

// Declare adds the flags to f. With a prefix such as "from-", the endpoints are --from and the other
// flags --from-cacert, --from-user and so on. endpoints is the default.
func Declare(f *pflag.FlagSet, prefix string, endpoints ...string) *Flags {
	c := &Flags{prefix: prefix, timeouts: declareTimeouts(f)}
	f.StringSliceVar(&c.Endpoints, c.endpointsFlag(), endpoints, "Comma-separated client URLs or host:port addresses. At least one must respond.")
	flag := f.Lookup(c.endpointsFlag())
	flag.Value = endpointsValue{flag.Value, c}
	f.StringVar(&c.TLS.CAFile, prefix+"cacert", "", "CA bundle `file` that verifies the servers. Defaults to the system's.")
	f.StringVar(&c.TLS.CertFile, prefix+"cert", "", "Client certificate `file`.")
	f.StringVar(&c.TLS.KeyFile, prefix+"key", "", "Private key `file` of --"+prefix+"cert.")
	f.BoolVar(&c.TLS.SkipServerVerification, prefix+"insecure-skip-tls-verify", false, "Accept any server certificate, such as one from --auto-tls.")
	f.StringVar(&c.User, prefix+"user", "", "User to log in as, as `name[:password]`. Asks for a missing password. "+
		"Logging in needs a quorum; a certificate does not.")
	f.StringVar(&c.Password, prefix+"password", "", "Password of --"+prefix+"user, whose name may then contain colons.")
	f.StringVar(&c.PasswordFile, prefix+"password-file", "", "Read --"+prefix+"password from this `file`, which keeps it out of the process list.")
	f.StringVar(&c.token, prefix+"auth-jwt-token", "", "Send this `token` instead of logging in.")
	c.plaintext = f.Bool(prefix+"insecure-transport", true, "If false, use TLS for an endpoint without a scheme.")
	if prefix == "" {
		declareDiscovery(f)
		command.Mark(f, command.OnlyCluster, c.endpointsFlag())
	} else {
		command.Mark(f, command.OneOfTwoClusters, c.endpointsFlag())
		command.Mark(f, command.Harmless, prefix+"insecure-skip-tls-verify", prefix+"insecure-transport")
	}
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
	// fixedToken and serverName are empty unless flags have set them.
	fixedToken, serverName string
	timeouts               timeouts
	prefix                 string       // of the flags
	received               atomic.Int64 // bytes
}

// Dialer reads the credential files, and asks for a password that is needed and missing. logger receives the
// results of reloading the TLS files. Errors are of kind failure.Config.
func (c *Flags) Dialer(ctx context.Context, logger *slog.Logger) (*Dialer, error) {
	d := &Dialer{
		user: c.User, password: &password{file: c.PasswordFile, known: []string{c.Password}}, prefix: c.prefix,
		fixedToken: c.token, serverName: c.serverName, timeouts: *cmp.Or(c.timeouts, &defaultTimeouts),
	}
	if min(d.timeouts.dial, d.timeouts.keepalive, d.timeouts.keepaliveResponse) < 0 {
		return nil, failure.New(failure.Config, "--dial-timeout and the --keepalive flags must not be negative")
	}
	switch {
	case c.PasswordFile != "" && (c.User == "" || c.Password != ""):
		return nil, failure.New(failure.Config, fmt.Sprintf("--%[1]spassword-file needs --%[1]suser and excludes --%[1]spassword", c.prefix))
	case c.PasswordFile != "":
		var err error
		if d.password.known, err = ReadPassword(c.PasswordFile); err != nil {
			return nil, failure.Wrap(failure.Config, "cannot read --"+c.prefix+"password-file", err)
		}
	case c.Password == "":
		d.user, d.password.known[0], _ = strings.Cut(c.User, ":")
	}
	var err error
	if d.store, err = certs.Load(c.TLS, logger); err != nil {
		return nil, err
	}
	d.preferTLS = c.TLS.CAFile != "" || c.TLS.CertFile != "" || c.TLS.SkipServerVerification ||
		c.plaintext != nil && !*c.plaintext
	if c.lacksPassword() {
		err = c.askPassword(ctx, d)
	}
	return d, err
}

// Dial returns a connection to one endpoint. It connects in the background and does not log in.
func (d *Dialer) Dial(endpoint string) (*grpc.ClientConn, error) {
	explained, from := diagnosis{d, d.address(endpoint)}, host.Current()
	// Without PermitWithoutStream, because servers close a connection that pings while it has no call in progress.
	pings := keepalive.ClientParameters{Time: d.timeouts.keepalive, Timeout: d.timeouts.keepaliveResponse}
	return grpcclient.Dial(grpcclient.Config{TLS: d.secure, Options: []grpc.DialOption{
		grpc.WithKeepaliveParams(pings),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			socket, err := config.ParseSocket(explained.target)
			if err != nil { // grpcclient leaves an address without a port to the dialer
				socket = config.Socket{Network: "tcp", Address: address}
			}
			if socket.Network == "tcp" && strings.Contains(socket.Address, "/") {
				return nil, errors.New("the endpoint is mistyped: use http://host:port or https://host:port")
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
	settings.ServerName, settings.NextProtos = cmp.Or(d.serverName, serverName), []string{"h2"}
	return tls.Client(conn, settings)
}
