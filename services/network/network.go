// Package network is the one place where a Holdfast process listens, serves gRPC and dials other
// processes. A rule for every connection, such as transport security, belongs here.
//
// As in etcd, the scheme of a URL decides whether it uses TLS. Client, admin and metrics URLs use the
// client settings. Peer URLs and every outgoing connection use the peer settings.
package network

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/network/peerauth"
)

// Network holds the listeners of one process, the limit on their connections, and its TLS
// credentials. Serve, Dial, ClientCertAuth and Guard also work on a nil Network, which
// has no TLS. ConfigureTLS, the Listen methods, Serve and Close must not be called concurrently.
type Network struct {
	logger    *slog.Logger
	host      *host.Host
	files     *grpcserver.Files
	listeners []net.Listener
	servers   []*grpcserver.Server

	client, peer *role
	// dialer is nil until ConfigureTLS is called.
	dialer      *dialer
	stores      *stores
	guard       *peerauth.Guard
	ports       ports
	warnings    []func() string
	limitedUser func(name string) bool // may be nil
}

// New returns the network of a process. It supports TLS once ConfigureTLS has been called.
func New(logger *slog.Logger) *Network {
	n := &Network{logger: logger, host: host.Current(), files: grpcserver.NewFiles(logger), stores: &stores{logger: logger}}
	n.guard = peerauth.New()
	n.stores.polled = func() { n.recordPorts(func(*peerauth.Ports) {}) } // a CA bundle may have changed
	n.client, n.peer = n.newRoles(config.TLS{}, "")
	return n
}

// ConfigureTLS applies the TLS settings and the cluster secret.
// Call it once, before listening or dialing. It loads the
// files for outgoing connections; those of a listener are loaded when the first one needs them.
// Auto-TLS keeps its certificates under dataDir, or in memory if that is empty. The error is of kind
// failure.Config.
func (n *Network) ConfigureTLS(settings config.TLS, dataDir string) (err error) {
	if err := settings.Check(); err != nil {
		return err
	}
	warnInsecureCiphers(n.logger, settings.CipherSuites)
	n.client, n.peer = n.newRoles(settings, dataDir)
	if n.peer.verifiesCallers() && !n.peer.restrictsNames() && n.client.verifiesCallers() {
		n.peer.refuse = n.refuseClient
	}
	if path := settings.ClusterSecretFile; path != "" {
		if err := n.guard.LoadSecret(path, settings.CreateClusterSecret, n.logger); err != nil {
			return err
		}
	}
	n.dialer, err = n.peer.newDialer()
	return err
}

// SetReusePort selects whether TCP listeners set SO_REUSEPORT. Call it before listening.
func (n *Network) SetReusePort(reuse bool) { n.files.ReusePort = reuse }

// ClientCertAuth reports whether --client-cert-auth is in effect, so that the common name of a
// verified client certificate may identify a user.
func (n *Network) ClientCertAuth() bool { return n != nil && n.client.settings.ClientCertAuth }

// Listen binds URLs for clients. URLs with the same address share one listener, on which Serve accepts
// each of their schemes. The error is of kind failure.Config.
func (n *Network) Listen(ctx context.Context, urls *config.URLs) ([]net.Listener, error) {
	n.client.warnPlaintext(urls)
	return n.listen(ctx, urls, n.files.Listen, n.client, false)
}

// ListenWith is like Listen, for a protocol below TLS. For each address, it uses the listener that wrap makes
// with bind. That listener may call bind again later.
func (n *Network) ListenWith(
	ctx context.Context, urls *config.URLs, wrap func(bind func() (net.Listener, error)) (net.Listener, error),
) ([]net.Listener, error) {
	n.client.warnPlaintext(urls)
	return n.listen(ctx, urls, func(ctx context.Context, address ...string) ([]net.Listener, error) {
		wrapped, err := wrap(func() (net.Listener, error) {
			bound, err := n.files.Listen(context.WithoutCancel(ctx), address...)
			if err != nil {
				return nil, err
			}
			return bound[0], nil
		})
		return []net.Listener{wrapped}, err
	}, n.client, false)
}

// ListenMetrics is like Listen, for monitoring. As in etcd, a caller's certificate must also match
// the caller's address.
func (n *Network) ListenMetrics(ctx context.Context, urls *config.URLs) ([]net.Listener, error) {
	return n.listen(ctx, urls, n.files.Listen, n.client, true)
}

type binder func(ctx context.Context, addresses ...string) ([]net.Listener, error)

func (n *Network) listen(ctx context.Context, urls *config.URLs, bind binder, r *role, checkAddress bool) (all []net.Listener, _ error) {
	distinct, optional := mergeWildcards(urls.Strings()), map[string]bool(nil)
	if !checkAddress { // as in etcd, only client URLs can share an address
		distinct, optional = mergeSchemes(distinct)
	}
	for _, url := range distinct {
		socket, err := config.ParseSocket(url)
		if err != nil {
			return nil, failure.Wrap(failure.Config, "cannot listen", err)
		}
		address := socket.Address
		if socket.Network == "unix" {
			address = "unix://" + address
		}
		bound, err := bind(ctx, address)
		if err == nil {
			all, n.listeners = append(all, bound[0]), append(n.listeners, bound[0])
		}
		if err == nil && socket.TLS {
			all[len(all)-1], err = r.secure(bound[0], url, urls, checkAddress)
		}
		if err != nil {
			return nil, errors.Join(n.explainOverlap(address, err), n.closeLast(len(all)))
		}
		if secure, ok := all[len(all)-1].(*tlsListener); ok && optional[url] {
			all[len(all)-1] = optionalTLS{secure}
		}
	}
	return all, nil
}

// Serve returns a server for gRPC and HTTP on the listeners. It accepts connections once its Part runs.
// The Guard checks the callers of an Internal server, after the interceptors of cfg.
func (n *Network) Serve(cfg grpcserver.Config, listeners ...net.Listener) *grpcserver.Server {
	if n != nil && cfg.Internal {
		cfg.Options = slices.Concat(cfg.Options, n.guard.ServerOptions())
	}
	server := grpcserver.New(cfg, listeners...)
	if n != nil {
		n.servers = append(n.servers, server)
	}
	return server
}

// Dial returns a connection to one process that has the given endpoints, each a URL or a plain
// host:port. It connects in the background; the only error is an endpoint that cannot be used. Unless
// cfg.TLS is set, https and unixs endpoints use the peer settings.
func (n *Network) Dial(cfg grpcclient.Config, endpoints ...string) (*grpc.ClientConn, error) {
	if cfg.TLS == nil && n != nil && n.dialer != nil {
		cfg.TLS = n.dialer.client
	}
	if cfg.Host == nil && n != nil {
		cfg.Host = n.host
	}
	return grpcclient.Dial(cfg, endpoints...)
}

// DialWithProof is like Dial for a process of this cluster, and proves to it that this process belongs to the cluster
// too. See peerauth.Guard.DialOption for which endpoints are safe.
func (n *Network) DialWithProof(cfg grpcclient.Config, endpoints ...string) (*grpc.ClientConn, error) {
	cfg.Options = append(slices.Clip(cfg.Options), n.Guard().DialOption(endpoints...))
	return n.Dial(cfg, endpoints...)
}

// Close stops the reloading of credentials, and closes the servers and listeners that were never used, as
// after a failed start.
func (n *Network) Close() error {
	n.stores.close()
	for _, server := range n.servers {
		server.CloseUnused()
	}
	return n.closeLast(len(n.listeners))
}

// closeLast closes the count listeners that were bound last.
func (n *Network) closeLast(count int) error {
	var errs []error
	for _, l := range n.listeners[len(n.listeners)-count:] {
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func usesTLS(url string) bool {
	socket, _ := config.ParseSocket(url) // listen reports the error
	return socket.TLS
}
