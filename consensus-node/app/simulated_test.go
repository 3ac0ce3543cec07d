package app

import (
	"context"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/test/bufconn"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// simulateHost gives the tests that call testutil.Simulate a host whose network is in memory. Simulated time
// stands still during a disk sync. All other tests keep the real host.
//
// These tests read the internals of nodes, and run under the race detector. A test that needs neither
// belongs in a suite of the module tests, whose simulation also has the other services and more faults.
func simulateHost() {
	machine, network := host.Current(), &memoryNetwork{}
	bubbleBegins := time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)
	simulated := &host.Host{
		Dial: network.dial, Listen: network.listen, Resolver: machine.Resolver, Name: machine.Name, Now: machine.Now,
		Uptime: func() time.Duration { return time.Hour + time.Since(bubbleBegins) },
		Sync:   machine.Sync, Statfs: machine.Statfs, CPUTime: func() time.Duration { return 0 }, ProcDir: os.DevNull,
		FreeMemory: func() {},
	}
	host.Replace(func() *host.Host {
		if time.Since(bubbleBegins) < 365*24*time.Hour {
			return simulated
		}
		return machine
	})
}

// memoryNetwork connects the nodes of a test. It resolves no names.
type memoryNetwork struct {
	listeners sync.Map // by address
	lastPort  atomic.Uint32
}

func (n *memoryNetwork) listen(_ *net.ListenConfig, _ context.Context, _, address string) (net.Listener, error) { //nolint:revive // the signature is that of host.Host.Listen
	local, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	if local.Port() == 0 {
		const firstPort, ports = 20000, 40000
		local = netip.AddrPortFrom(local.Addr(), uint16(firstPort+n.lastPort.Add(1)%ports))
	}
	const bufferBytes = 64 << 10
	l := &memoryListener{Listener: bufconn.Listen(bufferBytes), network: n, address: local}
	if _, taken := n.listeners.LoadOrStore(local.String(), l); taken {
		return nil, syscall.EADDRINUSE
	}
	return l, nil
}

func (n *memoryNetwork) dial(ctx context.Context, _, address string) (net.Conn, error) {
	l, ok := n.listeners.Load(address)
	if !ok {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	conn, err := l.(*memoryListener).DialContext(ctx)
	if err != nil {
		return nil, err
	}
	return delayedConn{conn}, nil
}

type memoryListener struct {
	*bufconn.Listener
	network *memoryNetwork
	address netip.AddrPort
}

func (l *memoryListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *memoryListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed
	}
	return delayedConn{conn}, nil
}

func (l *memoryListener) Close() error {
	l.network.listeners.CompareAndDelete(l.address.String(), l)
	return l.Listener.Close()
}

// delayedConn has the latency of a local network, so that followers learn of a commit after the leader.
type delayedConn struct{ net.Conn }

func (c delayedConn) Read(buffer []byte) (int, error) {
	defer time.Sleep(100 * time.Microsecond)
	return c.Conn.Read(buffer)
}

func listen(t *testing.T, address string) net.Listener {
	t.Helper()
	listener, err := host.Current().Listen(&net.ListenConfig{}, t.Context(), "tcp", address)
	require.NoError(t, err)
	return listener
}
