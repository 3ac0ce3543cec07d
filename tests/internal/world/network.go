package world

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Path decides what happens to the data of one connection. back selects the direction towards the dialler.
type Path interface {
	// Target returns the address that the connection reaches instead of the forwarded one, or "".
	Target() string
	// State reports whether a direction passes no data at present, or refuses the connection. changed is
	// closed when that may be different.
	State(back bool) (held, refused bool, changed <-chan struct{})
	// Send accounts for data, and returns how long it occupies the link and how long it then travels.
	Send(back bool, bytes int) (occupied, travels time.Duration)
	// Close is called once, when the connection has ended.
	Close()
}

// direct is a path without faults.
type direct struct{}

func (direct) Target() string                                   { return "" }
func (direct) State(bool) (bool, bool, <-chan struct{})         { return false, false, nil }
func (direct) Send(bool, int) (occupied, travels time.Duration) { return 0, 0 }
func (direct) Close()                                           {}

// Opener returns the path of a new connection from the named machine. The path calls reset, without
// waiting for it, if it begins to refuse the connection.
type Opener func(from string, reset func()) Path

type forward struct {
	target string
	open   Opener
}

// Forward returns a new port that leads to target, on every address. Its connections take the paths from open.
func (w *World) Forward(target string, open Opener) (port int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	free := w.freePort()
	w.forwards[free] = forward{target, open}
	return int(free)
}

// freePort returns a port above those of runner.FreePorts. w.mu must be held.
func (w *World) freePort() uint16 {
	const first = 32768
	w.lastPort++
	return first + w.lastPort
}

func opError(op string, address netip.AddrPort, err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = os.NewSyscallError(map[string]string{"dial": "connect", "listen": "bind", "read": "read", "write": "write"}[op], errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(address), Err: err}
}

// resolve returns the address of host:port. An empty or unspecified host is the process's own machine.
func (p *Process) resolve(ctx context.Context, network, address string) (netip.AddrPort, error) {
	if network != "tcp" {
		return netip.AddrPort{}, net.UnknownNetworkError(network)
	}
	name, portText, err := net.SplitHostPort(address)
	port, portErr := strconv.ParseUint(portText, 10, 16)
	if err := cmp.Or(err, portErr); err != nil {
		return netip.AddrPort{}, err
	}
	ips, err := resolver{p.world}.LookupNetIP(ctx, "ip", cmp.Or(name, "0.0.0.0"))
	if err != nil {
		return netip.AddrPort{}, err
	}
	if ips[0].IsUnspecified() {
		ips[0] = p.machine.ip
	}
	return netip.AddrPortFrom(ips[0], uint16(port)), nil
}

func refuseOrphan(_ context.Context, _, address string) (net.Conn, error) {
	panic("world: a goroutine that belongs to no process dials " + address + "; call host.Current before a timer can run the code")
}

func (p *Process) dial(ctx context.Context, network, address string) (net.Conn, error) {
	p.awake()
	remote, err := p.resolve(ctx, network, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	c, target := newConnection(p.world), remote
	var through forward
	p.world.locked(func() { through = p.world.forwards[remote.Port()] })
	if through.open != nil && !p.dead.Load() {
		c.path = through.open(p.machine.name, c.reset)
	}
	if err = c.handshake(ctx); err == nil && through.open != nil {
		target, err = p.resolve(ctx, network, cmp.Or(c.path.Target(), through.target))
	}
	var client net.Conn
	if p.awake(); err == nil {
		client, err = p.connect(c, remote, target)
	}
	if err != nil {
		c.path.Close()
		return nil, opError("dial", remote, err)
	}
	return client, nil
}

// handshake takes one round trip, once the path passes data in both directions.
func (c *connection) handshake(ctx context.Context) error {
	for _, back := range []bool{false, true} {
		for {
			held, refused, changed := c.path.State(back)
			if refused {
				return cmp.Or(clock.Pause(ctx, wireTime()), error(syscall.ECONNREFUSED))
			}
			if !held {
				break
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		_, travels := c.path.Send(back, 0)
		if err := clock.Pause(ctx, travels+wireTime()); err != nil {
			return err
		}
	}
	return nil
}

// connect gives one end of the connection to the listener at target, and returns the other.
func (p *Process) connect(c *connection, remote, target netip.AddrPort) (net.Conn, error) {
	w := p.world
	w.mu.Lock()
	defer w.mu.Unlock()
	l, source := w.listeners[target], p.machine.ip
	switch {
	case p.dead.Load():
		return nil, errDead
	case l == nil || c.broken:
		return nil, syscall.ECONNREFUSED
	case len(l.backlog) == cap(l.backlog):
		return nil, syscall.ETIMEDOUT
	case remote.Addr() == loopback:
		source = loopback
	}
	const firstEphemeral, ephemeralPorts = 49152, 16384
	w.connections++
	local := netip.AddrPortFrom(source, uint16(firstEphemeral+w.connections%ephemeralPorts))
	client, server := c.end(p, false, local, remote), c.end(l.process, true, target, local)
	l.backlog <- server
	return client, nil
}

// backlogMax is Linux's default limit on the connections that wait for Accept.
const backlogMax = 4096

// listener implements net.Listener.
type listener struct {
	process *Process
	address netip.AddrPort
	backlog chan *end
	closed  chan struct{}
}

func (p *Process) listen(_ *net.ListenConfig, ctx context.Context, network, address string) (net.Listener, error) { //nolint:revive // the signature is that of a method expression
	p.awake()
	local, err := p.resolve(ctx, network, address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	w := p.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if local.Port() == 0 {
		local = netip.AddrPortFrom(local.Addr(), w.freePort())
	}
	switch {
	case p.dead.Load():
		return nil, opError("listen", local, errDead)
	case local.Addr() != loopback && local.Addr() != p.machine.ip:
		return nil, opError("listen", local, syscall.EADDRNOTAVAIL)
	case w.listeners[local] != nil:
		return nil, opError("listen", local, syscall.EADDRINUSE)
	}
	l := &listener{process: p, address: local, backlog: make(chan *end, backlogMax), closed: make(chan struct{})}
	w.listeners[local], p.sockets[l] = l, true
	return l, nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *listener) Accept() (net.Conn, error) {
	defer l.process.awake()
	select {
	case e := <-l.backlog:
		return e, nil
	case <-l.closed:
		return nil, opError("accept", l.address, net.ErrClosed)
	}
}

// Close resets the connections that were not accepted.
func (l *listener) Close() error {
	l.process.awake()
	w, open := l.process.world, false
	w.locked(func() {
		if open = w.listeners[l.address] == l; open {
			delete(w.listeners, l.address)
			delete(l.process.sockets, l)
		}
	})
	if !open {
		return opError("close", l.address, net.ErrClosed)
	}
	close(l.closed)
	for {
		select {
		case e := <-l.backlog:
			e.connection.reset()
			_ = e.Close()
		default:
			return nil
		}
	}
}
