package bus

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// NATSConfig configures a connection to NATS.
type NATSConfig struct {
	// URL is a comma-separated list of nats:// or tls:// URLs. If one is tls://, all use TLS.
	URL string
	// TLS, if not nil, holds the CA bundle and the client certificate, and makes TLS mandatory.
	TLS *certs.Store
	// CredsFile names a file with a user JWT and its seed, and NKeyFile one with only a seed. At most
	// one may be set. Changes to these files and to those of TLS apply to the next connection attempt.
	CredsFile, NKeyFile string
	// Name is the connection name shown by the server.
	Name   string
	Limits Limits
	Logger *slog.Logger
	// InProcess is an optional embedded nats-server. If it is set, URL is not dialed.
	InProcess InProcess
	// Restricted, if not nil, reports whether the cluster shuts out some clients. While it does, the bus is Exposed
	// unless its server shuts out callers without credentials. An embedded server never counts as one.
	Restricted func() bool
	// Metrics, if not nil, registers the connection state and the count of dropped messages. Only
	// one connection per process may set it.
	Metrics prometheus.Registerer
}

// InProcess is implemented by a nats-server that accepts connections without a socket.
type InProcess interface {
	InProcessConn() (net.Conn, error)
}

// Connection timing. A dead server is detected after three ping intervals, and a restarted one is
// found within a second. The nats.go defaults would take minutes.
const (
	pingEvery       = 3 * time.Second
	pingsMissedMax  = 2
	reconnectEvery  = 500 * time.Millisecond
	reconnectWithin = 250 * time.Millisecond // jitter, so that clients do not all reconnect at once
	connectWithin   = 2 * time.Second
	writeWithin     = 3 * time.Second // write timeout for an unresponsive server
	closeWithin     = time.Second
)

// natsBus is a connection to nats-server.
type natsBus struct {
	logger  *slog.Logger
	limits  Limits
	servers string                    // for logs
	conn    atomic.Pointer[nats.Conn] // nil until first connected
	queue   *queue
	up      atomic.Bool  // avoids conn's lock, which a write to a slow server can hold
	carries atomic.Int64 // maximum payload size
	dropped atomic.Uint64
	written chan struct{} // closed when both write goroutines have exited
	over    chan struct{} // closed when the connection is no longer needed

	unconfirmed *queue // the messages of PublishAtLeastOnce
	received    atomic.Uint64
	denials     denials

	restricted func() bool // may be nil
	hasTLS     bool
	// private is set if the server that was connected last shuts out callers without credentials. connections counts
	// the connections, so that a late check of an earlier one is dropped.
	private     atomic.Bool
	connections atomic.Uint64

	warnings  logging.Limiter
	inProcess bool        // the server is embedded
	stopped   atomic.Bool // Close was called

	mu            sync.Mutex // guards subscriptions; serializes Subscribe, Close and connection events
	subscriptions map[*natsSubscription]bool
}

// NewNATS returns a Bus backed by NATS. It connects in the background and retries indefinitely, so
// an unreachable server is not an error. A malformed URL or an unusable file is an error of kind
// failure.Config.
func NewNATS(config NATSConfig) (Bus, error) {
	b := &natsBus{
		logger: config.Logger, limits: config.Limits.orDefault(), servers: serverNames(config.URL), inProcess: config.InProcess != nil,
		written: make(chan struct{}), over: make(chan struct{}),
		subscriptions: map[*natsSubscription]bool{}, warnings: logging.Limiter{Interval: time.Minute},
	}
	b.carries.Store(PayloadBytesMax)
	b.queue = newQueue(b.limits.PublishMessagesMax, b.limits.PublishBytesMax)
	b.unconfirmed = newQueue(math.MaxInt, b.limits.PublishBytesMax/2)
	opts := b.options(config.Name)
	if config.InProcess != nil {
		opts = append(opts, nats.InProcessServer(config.InProcess))
	}
	// nats.go validates URLs only when it connects, so connect with a dialer that always fails.
	_, err := nats.Connect(config.URL, nats.SkipHostLookup(), nats.SetCustomDialer(nowhere{}))
	if _, malformed := errors.AsType[*url.Error](err); malformed || misreadCredentials(config.URL) {
		// Omit the parse error: what it quotes as a port may be the start of a password.
		return nil, failure.New(failure.Config, "--nats-url is malformed: write nats://host:port,..., and percent-encode special characters in credentials (%23 for #)")
	}
	if !errors.Is(err, errNowhere) {
		return nil, failure.Wrap(failure.Config, "--nats-url cannot be used", err)
	}
	identity, err := loadCredentials(config, config.Logger)
	if err != nil {
		return nil, err
	}
	b.restricted, b.hasTLS = config.Restricted, config.TLS != nil
	if config.Metrics != nil {
		b.show(config.Metrics)
	}
	go func() {
		var writers sync.WaitGroup
		writers.Go(b.writeUnconfirmed)
		b.write()
		writers.Wait()
		close(b.written)
	}()
	go b.keep(config.URL, identity, opts)
	return b, nil
}

// misreadCredentials reports whether an unescaped /, ? or # cuts the credentials of a URL short.
// Their first part would be taken for the host name, and so appear in DNS queries and dial errors.
func misreadCredentials(urls string) bool {
	for one := range strings.SplitSeq(urls, ",") {
		if _, after, ok := strings.Cut(one, "://"); ok {
			one = after
		}
		if credentials, _, ok := strings.CutLast(one, "@"); ok && strings.ContainsAny(credentials, "/?#") {
			return true
		}
	}
	return false
}

// show registers the metrics.
func (b *natsBus) show(registerer prometheus.Registerer) {
	registerer.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "holdfast_bus_connected", Help: "Whether the process is connected to NATS (1) or not (0).",
		}, func() float64 {
			if b.Connected() {
				return 1
			}
			return 0
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "holdfast_bus_dropped_total", Help: "Total number of outgoing messages dropped because NATS was unreachable or slow, or the message was too large.",
		}, func() float64 { return float64(b.Dropped()) }))
}

// nowhere is a dialer that always fails.
type nowhere struct{}

var errNowhere = errors.New("bus: dialing is disabled while validating the URL")

func (nowhere) Dial(string, string) (net.Conn, error) { return nil, errNowhere }

// keep maintains a connection until Close. It runs in its own goroutine because nats.Connect resolves names
// and tries each server once before it returns, which can be slow. nats.go reconnects by itself, except that
// it closes the connection after an unrecognized server error; keep then opens a new one. It also does so
// when a reconnect finds a new NKey in the seed file.
func (b *natsBus) keep(url string, identity credentials, opts []nats.Option) {
	for {
		closed := make(chan struct{})
		onClosed := sync.OnceFunc(func() { close(closed) })
		var created atomic.Pointer[nats.Conn]
		conn, err := nats.Connect(url, append(opts, identity.apply,
			nats.ClosedHandler(func(*nats.Conn) { onClosed() }),
			nats.CustomReconnectDelay(func(int) time.Duration {
				if conn := created.Load(); conn != nil && !b.mayRetry(conn, identity) {
					conn.Close()
					onClosed()
				}
				return reconnectEvery + rand.N(reconnectWithin)
			}))...)
		if err != nil {
			b.logger.Error("cannot create the NATS connection; running without the bus", "error", err) // NewNATS has already validated the URLs
			return
		}
		created.Store(conn)
		select {
		case <-closed:
			b.logger.Warn("bus connection closed", "error", conn.LastError())
			b.detach()
		case <-b.over:
			conn.Close()
			return
		}
		select {
		case <-time.After(reconnectEvery):
		case <-b.over:
			return
		}
	}
}

// mayRetry runs between two connection attempts and reports whether conn is still usable. It also
// logs why a server that was reached did not accept the last attempt, because nats.go has no callback
// for a failed TLS handshake.
func (b *natsBus) mayRetry(conn *nats.Conn, identity credentials) bool {
	if err := conn.LastError(); err != nil && !b.stopped.Load() {
		b.warn("handshake", "NATS handshake failed", err)
	}
	return !identity.outdated(conn)
}

// detach clears the NATS subscriptions of a closed connection.
func (b *natsBus) detach() {
	for _, s := range b.current() {
		s.sub.Store(nil)
	}
}

func (b *natsBus) options(name string) []nats.Option {
	return []nats.Option{
		nats.Name(name),
		nats.RetryOnFailedConnect(true),
		nats.MaxReconnects(-1),
		nats.IgnoreAuthErrorAbort(),
		nats.Timeout(connectWithin),
		nats.SkipHostLookup(),
		nats.SetCustomDialer(dialer{host.Current()}),
		nats.FlusherTimeout(writeWithin),
		nats.PingInterval(pingEvery),
		nats.MaxPingsOutstanding(pingsMissedMax),
		// Disable the reconnect buffer: buffered messages would arrive late but look current.
		nats.ReconnectBufSize(-1),
		nats.ConnectHandler(b.connected),
		nats.ReconnectHandler(b.connected),
		nats.DisconnectErrHandler(b.disconnected),
		nats.ReconnectErrHandler(b.unreached),
		nats.NoCallbacksAfterClientClose(),
		nats.ErrorHandler(b.asyncError),
	}
}

func (b *natsBus) connected(c *nats.Conn) {
	// A server sends the payload limit of an account only after its answer to the first ping.
	_ = c.FlushTimeout(connectWithin) // a lost connection has its own callback
	b.checkPrivacy(c)
	before := b.setConnection(c)
	b.logger.Info("bus connected", "server", c.ConnectedAddr()) // not the URL: nats.go masks a password in it, but not a token
	notify(before, Reconnect)
}

func (b *natsBus) disconnected(_ *nats.Conn, err error) {
	before := b.setConnection(nil)
	b.logger.Warn("bus disconnected", "error", err)
	notify(before, Disconnect)
}

// unreached logs failed connection attempts. They share one rate limit because their error texts
// can vary.
func (b *natsBus) unreached(_ *nats.Conn, err error) {
	b.warn("unreached", "NATS cannot be reached", err)
}

// setConnection records that c is connected, or that the connection is down if c is nil. It returns the
// existing subscriptions, which are the only ones with a gap: a subscription made after Connected
// reports true has missed nothing.
func (b *natsBus) setConnection(c *nats.Conn) []*natsSubscription {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.currentLocked()
	if c != nil {
		b.conn.Store(c)
		most := c.MaxPayload()
		b.carries.Store(min(PayloadBytesMax, most-most/256)) // leave space for the header
		for _, s := range before {
			s.attach(c)
		}
	}
	b.up.Store(c != nil)
	return before
}

// asyncError handles the errors that nats.go reports asynchronously.
func (b *natsBus) asyncError(_ *nats.Conn, sub *nats.Subscription, err error) {
	if sub == nil || !errors.Is(err, nats.ErrSlowConsumer) {
		b.noteRefusal(err)
		b.warn(err.Error(), "bus error", err)
		return
	}
	for _, s := range b.current() {
		if s.sub.Load() == sub {
			s.gap(SlowConsumer)
		}
	}
}

// warn logs a warning at most once a minute for each value of trouble. Without the limit, a missing
// permission would be logged for every message.
func (b *natsBus) warn(trouble, text string, err error) {
	if b.warnings.Allow(trouble) {
		b.logger.Warn(text, "servers", b.servers, "error", err)
	}
}

func notify(subscriptions []*natsSubscription, cause Cause) {
	for _, s := range subscriptions {
		s.gap(cause)
	}
}

func (b *natsBus) current() []*natsSubscription {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.currentLocked()
}

func (b *natsBus) currentLocked() []*natsSubscription {
	return slices.Collect(maps.Keys(b.subscriptions))
}

// write drains the send queue. Callers never publish on the connection themselves, because a slow
// server can keep the connection's lock held.
func (b *natsBus) write() {
	for {
		_, messages, ok := b.queue.take()
		if !ok {
			return
		}
		for _, m := range messages {
			if send(b.conn.Load(), m) != nil {
				b.dropped.Add(1)
			}
		}
	}
}

func send(conn *nats.Conn, m Message) error {
	return conn.PublishMsg(&nats.Msg{Subject: m.Subject, Header: nats.Header(m.Header), Data: m.Payload})
}

func (b *natsBus) Publish(subject string, header Header, payload []byte) error {
	err := b.enqueue(Message{Subject: subject, Header: header, Payload: payload})
	if err != nil {
		b.dropped.Add(1)
	}
	return err
}

func (b *natsBus) PublishValue(subject string, header Header, value Value) error {
	payload, err := value.MarshalVT()
	if err != nil {
		b.dropped.Add(1)
		return fmt.Errorf("bus: encode for %s: %w", subject, err)
	}
	return b.Publish(subject, header, payload)
}

// check returns the reason why m can never be sent, or nil.
func (b *natsBus) check(m Message) error {
	switch {
	case !validSubject(m.Subject):
		return ErrSubject
	case len(m.Payload) > b.PayloadBytesMax():
		return ErrTooLarge
	case b.stopped.Load():
		return ErrClosed
	}
	return nil
}

func (b *natsBus) enqueue(m Message) error {
	if err := b.check(m); err != nil {
		return err
	}
	if !b.up.Load() {
		return ErrDisconnected
	}
	return b.queue.put(m)
}

func (b *natsBus) Connected() bool { return b.up.Load() && !b.stopped.Load() }

func (b *natsBus) PayloadBytesMax() int { return int(b.carries.Load()) }

func (b *natsBus) Dropped() uint64 { return b.dropped.Load() }

func (b *natsBus) Close() error {
	b.mu.Lock()
	again := b.stopped.Swap(true)
	b.mu.Unlock()
	if again {
		<-b.written
		return nil
	}
	for _, s := range b.current() {
		_ = s.Unsubscribe()
	}
	b.queue.close(false)
	b.unconfirmed.close(false)
	select {
	case <-b.written:
		if b.up.Load() {
			_ = b.conn.Load().FlushTimeout(closeWithin)
		}
	case <-time.After(closeWithin):
		b.queue.close(true)
	}
	close(b.over)
	b.conn.Load().Close() // unblocks the write goroutines
	<-b.written
	return nil
}
