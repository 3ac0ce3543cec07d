package grpcserver

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// crowd is an address that somebody always connects to.
type crowd struct{ net.Listener }

func (crowd) Accept() (net.Conn, error) { return &net.TCPConn{}, nil }
func (crowd) Close() error              { return nil }
func (crowd) Addr() net.Addr            { return &net.TCPAddr{} }

// fill has a listener accept until there is no place, and gives what it accepted. It goes on accepting as places are free.
func fill(t *testing.T, l net.Listener) (accepted chan net.Conn) {
	t.Helper()
	accepted = make(chan net.Conn, 1<<20)
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			accepted <- c
		}
	}()
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	synctest.Wait()
	return accepted
}

// Addresses that are full leave files to the process, all together, and observers and peers are heard all the same.
func TestConnectionsLeaveFilesToTheProcess(t *testing.T) {
	for limit, spared := range map[uint64]int{20_000: filesSpared, 200: 100} {
		testutil.Simulate(t, func(t *testing.T) {
			files := newFiles(slog.New(slog.DiscardHandler), limit)
			all := 0
			for range 2 {
				all += len(fill(t, files.forClients(crowd{})))
			}
			require.InDelta(t, int(limit)-spared, all, float64(spared)/10)
			observers, peers := len(fill(t, files.forClients(crowd{}))), len(fill(t, files.forPeers(crowd{})))
			require.Positive(t, observers)
			require.Equal(t, spared/2, peers)
			require.Less(t, all+observers+peers, int(limit)-spared/3)
		})
	}
	testutil.Simulate(t, func(t *testing.T) { // a node that no client connects to serves very many services
		require.Greater(t, len(fill(t, newFiles(slog.New(slog.DiscardHandler), 20_000).forPeers(crowd{}))), 10_000)
	})
	for _, limit := range []uint64{0, 1 << 63} {
		require.Positive(t, cap(newFiles(nil, limit).clients))
	}
}

// That connections wait is one line, until none has had to for a while.
func TestFullAddressesAreLoggedOnce(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		var log bytes.Buffer
		files := newFiles(slog.New(slog.NewTextHandler(&log, nil)), 8)
		a, b := files.forClients(crowd{}), files.forClients(crowd{})
		first := fill(t, a)
		fill(t, b)
		lines := func() int { return strings.Count(log.String(), "new connections wait") }
		require.Equal(t, 1, lines())
		time.Sleep(2 * warnEvery)
		_ = (<-first).Close() // and the next one takes its place
		synctest.Wait()
		require.Equal(t, 1, lines())

		require.NoError(t, a.Close())
		require.NoError(t, b.Close())
		synctest.Wait()
		time.Sleep(warnEvery)
		fill(t, files.forClients(crowd{}))
		require.Equal(t, 2, lines())
	})
}
