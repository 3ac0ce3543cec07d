package hosttest

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

// bufferBytes is how much a connection holds in each direction before a write blocks.
const bufferBytes = 64 << 10

// network connects listeners and dialers in memory. It resolves no names.
type network struct {
	latency   time.Duration
	listeners sync.Map // by address
	lastPort  atomic.Uint32
}

func (n *network) withFreePort(ip netip.Addr) netip.AddrPort {
	const firstPort, ports = 20000, 40000
	return netip.AddrPortFrom(ip, uint16(firstPort+n.lastPort.Add(1)%ports))
}

//nolint:revive // the signature is that of host.Host.Listen
func (n *network) listen(_ *net.ListenConfig, _ context.Context, _, address string) (net.Listener, error) {
	local, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	if local.Port() == 0 {
		local = n.withFreePort(local.Addr())
	}
	l := &listener{Listener: bufconn.Listen(bufferBytes), network: n, address: local}
	if _, taken := n.listeners.LoadOrStore(local.String(), l); taken {
		return nil, syscall.EADDRINUSE
	}
	return l, nil
}

func (n *network) dial(ctx context.Context, _, address string) (net.Conn, error) {
	found, ok := n.listeners.Load(address)
	if !ok {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	l := found.(*listener)
	dialed, err := l.DialContext(ctx)
	if err != nil {
		return nil, err
	}
	return conn{Conn: dialed, local: n.withFreePort(l.address.Addr()), latency: n.latency}, nil
}

type listener struct {
	*bufconn.Listener
	network *network
	address netip.AddrPort
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *listener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed
	}
	return conn{Conn: accepted, local: l.address, latency: l.network.latency}, nil
}

func (l *listener) Close() error {
	l.network.listeners.CompareAndDelete(l.address.String(), l)
	return l.Listener.Close()
}

// conn is one end of a connection. It knows its own address, but not that of the other end.
type conn struct {
	net.Conn
	local   netip.AddrPort
	latency time.Duration
}

func (c conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }

func (c conn) Read(buffer []byte) (int, error) {
	defer time.Sleep(c.latency)
	return c.Conn.Read(buffer)
}
