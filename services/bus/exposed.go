package bus

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
)

// Exposed reports whether clients are restricted while b's server may let a caller without credentials use the change
// feed. The caller must then publish no keys. b delivers no change feed, so subscribers use direct streams, as on any
// silent bus.
func Exposed(b Bus) bool {
	nats, ok := b.(*natsBus)
	return ok && nats.restricted != nil && !nats.private.Load() && nats.restricted()
}

// ignores reports whether the messages on a subject are dropped when they arrive. On an exposed bus anyone may have
// published them, and a forged feed would reach watches or end leases.
func (b *natsBus) ignores(subject string) bool {
	return Exposed(b) && !strings.HasSuffix(subject, "."+watched) && !strings.HasSuffix(subject, "."+leaseEvents)
}

// checkPrivacy finds out whether the server of a new connection shuts out callers without credentials. The server's
// claim to demand them is not enough: it also makes that claim if it has a user for such callers. Until there is an
// answer the bus counts as exposed, and the check is repeated.
func (b *natsBus) checkPrivacy(c *nats.Conn) {
	connection := b.connections.Add(1)
	b.private.Store(false)
	if b.restricted == nil || b.inProcess || !c.AuthRequired() && !b.hasTLS {
		return
	}
	var check func()
	check = func() {
		private, err := b.shutsOutStrangers(c)
		b.mu.Lock()
		defer b.mu.Unlock()
		switch {
		case b.connections.Load() != connection || !c.IsConnected():
		case err == nil:
			b.private.Store(private)
		default:
			b.warn("stranger", "cannot check whether NATS admits callers without credentials", err)
			time.AfterFunc(resubscribeEvery, check)
		}
	}
	check()
}

// shutsOutStrangers connects to c's server without credentials, and tries the subjects of the change feed. It returns
// an error if it has got no answer.
func (b *natsBus) shutsOutStrangers(c *nats.Conn) (bool, error) {
	stranger, err := b.connectAsStranger(c)
	if isHangUp(err) { // once, that may have been the timeout of a busy server
		stranger, err = b.connectAsStranger(c)
	}
	if isRefusal(err) || isHangUp(err) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	defer stranger.Close()
	subscribe := func(subject string) error {
		_, err := stranger.SubscribeSync(subject)
		return err
	}
	publish := func(subject string) error { return stranger.Publish(subject, nil) }
	for _, use := range []func(string) error{subscribe, publish} {
		for _, subject := range []string{ChangesSubject(0), LeasesSubject(0)} { // no cluster has this ID
			before := stranger.LastError()
			if err := errors.Join(use(subject), stranger.FlushTimeout(connectWithin)); err != nil {
				return false, err
			}
			if after := stranger.LastError(); errors.Is(after, before) || !errors.Is(after, nats.ErrPermissionViolation) {
				return false, nil
			}
		}
	}
	return true, nil
}

// connectAsStranger opens another connection to the very server of c, without a login or a client certificate.
func (b *natsBus) connectAsStranger(c *nats.Conn) (*nats.Conn, error) {
	server, err := url.Parse(c.ConnectedUrl())
	if err != nil || server.Host == "" {
		return nil, nats.ErrDisconnected // the parser's error could quote a password
	}
	server.User = nil
	opts := []nats.Option{
		nats.Name(c.Opts.Name + " (checking access without credentials)"),
		nats.NoReconnect(), nats.Timeout(connectWithin), nats.SkipHostLookup(),
		nats.SetCustomDialer(fixedDialer{c.Opts.CustomDialer, c.ConnectedAddr()}),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), // the default one prints the refusals
	}
	if state, err := c.TLSConnectionState(); err == nil {
		opts = append(opts, nats.Secure(&tls.Config{ServerName: state.ServerName}), func(o *nats.Options) error {
			o.RootCAsCB = c.Opts.RootCAsCB
			return nil
		})
	}
	return nats.Connect(server.String(), opts...)
}

// isRefusal reports whether a connection has failed because the server demands a login or a certificate.
func isRefusal(err error) bool {
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "remote error" { // a TLS alert
		return true
	}
	return errors.Is(err, nats.ErrAuthorization)
}

// isHangUp reports whether the server has closed a connection just after the TLS handshake. The alert about a missing
// certificate can get lost that way, and a proxy in front of the server may send none.
func isHangUp(err error) bool {
	closed := errors.Is(err, io.EOF) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
	return closed && errors.Is(err, nats.ErrTLS)
}

// fixedDialer connects to one address, whatever a name resolves to.
type fixedDialer struct {
	nats.CustomDialer
	address string
}

func (d fixedDialer) Dial(network, _ string) (net.Conn, error) {
	return d.CustomDialer.Dial(network, d.address)
}
