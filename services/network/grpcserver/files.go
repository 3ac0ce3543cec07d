package grpcserver

import (
	"container/list"
	"context"
	"log/slog"
	"math"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// File descriptors reserved for the process itself. A node exits if it cannot create the next log
// file.
const (
	// filesSpared is the number of descriptors that client connections cannot use. A node needs about twenty
	// for its log, its database and copies of both. The remainder serves connections with members and
	// services: half of filesSpared is for incoming peer connections, and what is left is for outgoing ones.
	filesSpared = 1024
	// filesPerAddress is the part of the reserve dedicated to each client or metrics listen address, so that
	// health checks and metrics scrapes succeed even when clients hold all other descriptors.
	filesPerAddress = 16
)

// Files limits accepted connections to a share of the process's file descriptors. At the limit, idle
// connections are closed, and new ones wait until others close. Create one Files per process.
type Files struct {
	// ReusePort sets SO_REUSEPORT on the TCP listeners that are bound from now on.
	ReusePort bool

	logger         *slog.Logger
	clients, peers places
	perAddress     int

	mu      sync.Mutex
	waiting int       // listeners waiting because the connection limit is reached
	waited  time.Time // when the last wait ended
	idle    list.List // *placed values without a request, longest idle first
}

// places is a semaphore with one slot for each connection that may be open.
type places chan struct{}

// NewFiles returns a Files sized by the process's limit on open files.
func NewFiles(logger *slog.Logger) *Files {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		limit.Cur = math.MaxInt32
	}
	return newFiles(logger, limit.Cur)
}

// newFiles returns a Files for the given limit. It reserves at most half of the descriptors.
func newFiles(logger *slog.Logger, limit uint64) *Files {
	files := int(min(limit, math.MaxInt32))
	spared := min(filesSpared, files/2)
	return &Files{
		logger: logger, clients: make(places, max(files-spared, 1)), peers: make(places, max(spared/2, 1)),
		perAddress: max(spared*filesPerAddress/filesSpared, 1),
	}
}

// Listen binds "host:port" or "unix://path" addresses for clients and monitoring, which all share one
// connection limit. Port 0 selects a free port. If an address cannot be bound, Listen closes the others
// and returns an error of kind failure.Config.
func (f *Files) Listen(ctx context.Context, addresses ...string) ([]net.Listener, error) {
	return f.listen(ctx, addresses, f.forClients)
}

// ListenPeers is like Listen, for connections from members and services. These have reserved file descriptors
// that clients cannot take.
func (f *Files) ListenPeers(ctx context.Context, addresses ...string) ([]net.Listener, error) {
	return f.listen(ctx, addresses, f.forPeers)
}

func (f *Files) forClients(under net.Listener) net.Listener {
	return &listener{Listener: under, files: f, own: make(places, f.perAddress), shared: f.clients, closed: make(chan struct{})}
}

func (f *Files) forPeers(under net.Listener) net.Listener {
	return &listener{Listener: under, files: f, own: f.peers, shared: f.clients, closed: make(chan struct{})}
}

// wait records that a listener is waiting for a slot, until done is called. It logs a warning
// unless a listener has waited within the last warnEvery.
func (f *Files) wait(address net.Addr) (done func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.waiting == 0 && time.Since(f.waited) >= warnEvery {
		f.logger.Warn("connection limit reached, so new connections wait until others close: raise the open file limit (ulimit -n)", "address", address.String())
	}
	f.waiting++
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.waiting--
		f.waited = time.Now()
	}
}

// listener limits open connections: it accepts one only after taking a slot from a semaphore.
type listener struct {
	net.Listener
	files *Files
	// Slots are taken first from own, which is reserved for this address or for peers, and then from shared,
	// which all listeners use.
	own, shared places
	closed      chan struct{}
	once        sync.Once
}

// Accept waits for a free slot and then for a connection.
func (l *listener) Accept() (net.Conn, error) {
	from, ok := l.place()
	if !ok {
		return nil, net.ErrClosed
	}
	c, err := l.Listener.Accept()
	if err != nil {
		<-from
		return nil, err
	}
	return &placed{Conn: c, files: l.files, from: from}, nil
}

// place acquires a slot and returns the semaphore it came from. It returns false if the listener is
// closed while waiting.
func (l *listener) place() (places, bool) {
	select {
	case l.own <- struct{}{}:
		return l.own, true
	default:
	}
	select {
	case l.shared <- struct{}{}:
		return l.shared, true
	default:
	}
	defer l.files.wait(l.Addr())()
	for {
		l.closeIdle()
		select {
		case l.own <- struct{}{}:
			return l.own, true
		case l.shared <- struct{}{}:
			return l.shared, true
		case <-l.closed:
			return nil, false
		case <-time.After(idleCheckInterval):
		}
	}
}

// Close closes the listener and unblocks an Accept that is waiting for a slot.
func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// placed is a connection that holds a slot.
type placed struct {
	net.Conn
	files *Files
	from  places

	// files.mu guards the fields below.
	idle      *list.Element // in files.idle, or nil
	idleSince time.Time
	closed    bool
}

// NetConn returns the wrapped connection.
func (c *placed) NetConn() net.Conn { return c.Conn }

// Close closes the connection and releases its slot. It may be called more than once.
func (c *placed) Close() error {
	err := c.Conn.Close()
	c.files.mu.Lock()
	defer c.files.mu.Unlock()
	if c.leaveIdle(); !c.closed {
		c.closed = true
		<-c.from
	}
	return err
}
