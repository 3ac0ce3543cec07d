package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
)

// calm is the urgency callback of a snapshot that is not urgent.
func calm() bool { return false }

// wire is a TCP connection to a member that breaks after so many bytes, or stands still from then on.
type wire struct {
	left   atomic.Int64 // bytes that still pass towards the member
	freeze bool
	url    string
}

// newWire listens and passes on to the member at url.
func newWire(t *testing.T, url string, bytes int64, freeze bool) *wire {
	t.Helper()
	lis, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	w := &wire{freeze: freeze, url: "http://" + lis.Addr().String()}
	w.left.Store(bytes)
	t.Cleanup(func() { _ = lis.Close() })
	go func() {
		for {
			in, err := lis.Accept()
			if err != nil {
				return
			}
			out, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", strings.TrimPrefix(url, "http://"))
			if err != nil {
				_ = in.Close()
				continue
			}
			t.Cleanup(func() { _, _ = in.Close(), out.Close() })
			go func() { _, _ = io.Copy(in, out); _ = in.Close() }()
			go w.pass(in, out)
		}
	}()
	return w
}

func (w *wire) pass(in, out net.Conn) {
	buf := make([]byte, 32<<10)
	for {
		n, err := in.Read(buf)
		if err == nil && w.left.Add(-int64(n)) < 0 {
			if w.freeze {
				return // nobody reads on, and both ends stay open
			}
			err = io.ErrClosedPipe
		}
		if err == nil {
			_, err = out.Write(buf[:n])
		}
		if err != nil {
			_, _ = in.Close(), out.Close()
			return
		}
	}
}

// A snapshot whose stream breaks or stalls leaves nothing on the receiver, and the next attempt
// transfers all of it.
func TestSnapshotIsSentAgainAfterABreak(t *testing.T) {
	for name, freeze := range map[string]bool{"the connection is cut": false, "the connection stands still": true} {
		t.Run(name, func(t *testing.T) {
			const stall = 300 * time.Millisecond
			dir := t.TempDir()
			n := &fakeNode{}
			url, _ := serve(t, Config{ID: 2, ClusterID: cluster, Dir: dir, StallTimeout: stall / 2}, n, "127.0.0.1:0")
			data := noise(8 << 20)
			w := newWire(t, url, int64(len(data)/2), freeze)
			out := newTransport(Config{ID: 1, ClusterID: cluster, StallTimeout: stall})
			defer out.Close()
			require.NoError(t, out.AddPeer(2, []string{url}))
			peer, err := out.peer(2)
			require.NoError(t, err)
			targets, err := parseTargets([]string{w.url})
			require.NoError(t, err)
			peer.move(targets)
			snap := &bytesSnapshot{data: data, size: int64(len(data))}
			require.Error(t, out.SendSnapshot(t.Context(), snapMessage(), snap, calm))
			eventually(t, "nothing is left", func() bool {
				names, err := os.ReadDir(dir)
				require.NoError(t, err)
				return len(names) == 0
			})
			require.Empty(t, n.dbSnapshots)

			require.NoError(t, out.AddPeer(2, []string{url}))
			eventually(t, "the next attempt", func() bool { return out.SendSnapshot(t.Context(), snapMessage(), snap, calm) == nil })
			require.Equal(t, data, n.dbSnapshots[0])
		})
	}
}

// installing is a node that accepts snapshots and never finishes installing them.
type installing struct {
	*fakeNode
	begun, end chan struct{}
}

func (n *installing) ReceiveSnapshot(context.Context, *raftpb.Message, string) error {
	n.begun <- struct{}{}
	<-n.end
	return raftnode.ErrStopped
}

// A member whose machine disappears during an install delays the next snapshot by at most the stall
// timeout. The sender keeps waiting for a member that is only slow.
func TestAMemberVanishesWhileItInstalls(t *testing.T) {
	t.Parallel()
	const stall = 3 * time.Second // a busy machine answers within that
	n := &installing{fakeNode: &fakeNode{}, begun: make(chan struct{}, 1), end: make(chan struct{})}
	url, _ := serve(t, Config{ID: 2, ClusterID: cluster, Dir: t.TempDir()}, n, "127.0.0.1:0")
	t.Cleanup(func() { close(n.end) })
	w := newWire(t, url, 1<<30, true)
	out := newTransport(Config{ID: 1, ClusterID: cluster, StallTimeout: stall})
	defer out.Close()
	require.NoError(t, out.AddPeer(2, []string{w.url}))
	ended := make(chan error, 1)
	go func() {
		ended <- out.SendSnapshot(t.Context(), snapMessage(), &bytesSnapshot{data: noise(10), size: 10}, calm)
	}()
	<-n.begun
	select {
	case err := <-ended:
		t.Fatalf("it is there and installs: %v", err)
	case <-time.After(5 * stall / 2):
	}
	w.left.Store(0)
	select {
	case err := <-ended:
		require.ErrorIs(t, err, errVanished)
	case <-time.After(20 * time.Second):
		t.Fatal("the sender waits for a member that is gone")
	}
}

// A sender that disconnects or is cancelled midway leaves nothing on the receiver.
func TestSenderLeavesMidway(t *testing.T) {
	dir := t.TempDir()
	n := &fakeNode{}
	url, _ := serve(t, Config{ID: 2, ClusterID: cluster, Dir: dir}, n, "127.0.0.1:0")
	out := newTransport(Config{ID: 1, ClusterID: cluster, SnapshotBytesPerSecond: 1 << 20})
	defer out.Close()
	require.NoError(t, out.AddPeer(2, []string{url}))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	data := noise(64 << 20) // takes a minute
	go func() {
		ended <- out.SendSnapshot(ctx, snapMessage(), &bytesSnapshot{data: data, size: int64(len(data))}, calm)
	}()
	partial := func() int {
		names, err := os.ReadDir(dir)
		require.NoError(t, err)
		return len(names)
	}
	eventually(t, "it has begun", func() bool { return partial() == 1 })
	// Another sender is turned away meanwhile and may come again.
	err := out.SendSnapshot(t.Context(), snapMessage(), &bytesSnapshot{data: data[:1], size: 1}, calm)
	require.Equal(t, codes.ResourceExhausted, status.Code(errors.Unwrap(err)), "%v", err)
	cancel()
	require.Error(t, <-ended)
	eventually(t, "nothing is left", func() bool { return partial() == 0 })
	eventually(t, "another may send", func() bool { // the file goes first, then its place is free
		return out.SendSnapshot(t.Context(), snapMessage(), &bytesSnapshot{data: data[:1], size: 1}, calm) == nil
	})
}

// A snapshot from a partitioned leader, unaware that it was replaced, does not block the new
// leader's snapshot.
func TestALaterLeadersSnapshotComesFirst(t *testing.T) {
	n := &fakeNode{}
	url, _ := serve(t, Config{ID: 2, ClusterID: cluster, Dir: t.TempDir()}, n, "127.0.0.1:0")
	data := noise(8 << 20)
	w := newWire(t, url, int64(len(data)/2), true) // stands still midway: the receiver would wait for 20 s
	old := newTransport(Config{ID: 1, ClusterID: cluster})
	defer old.Close()
	require.NoError(t, old.AddPeer(2, []string{w.url}))
	ended := make(chan error, 1)
	go func() {
		ended <- old.SendSnapshot(t.Context(), snapMessage(), &bytesSnapshot{data: data, size: int64(len(data))}, calm)
	}()
	eventually(t, "it stands still", func() bool { return w.left.Load() < 0 })

	next := newTransport(Config{ID: 3, ClusterID: cluster})
	defer next.Close()
	require.NoError(t, next.AddPeer(2, []string{url}))
	m := snapMessage()
	m.From = new(uint64(3))
	snap := &bytesSnapshot{data: data[:1], size: 1}
	require.ErrorContains(t, next.SendSnapshot(t.Context(), m, snap, calm), "another snapshot is being received")
	m.Term = new(m.GetTerm() + 1)
	began := time.Now()
	require.NoError(t, next.SendSnapshot(t.Context(), m, snap, calm))
	require.Less(t, time.Since(began), 5*time.Second)
	old.Close()
	require.Error(t, <-ended)
	require.Len(t, n.dbSnapshots, 1)
}

// Startup removes the partial file of a receiver killed midway, and any snapshot that has no
// snapshot record.
func TestLeftoversAreRemoved(t *testing.T) {
	dir := t.TempDir()
	f, err := os.CreateTemp(dir, raftnode.PartialPattern)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	require.NoError(t, os.WriteFile(raftnode.IncomingSnapshot(dir, 5), nil, 0o600))
	require.NoError(t, os.WriteFile(dir+"/db", nil, 0o600))
	require.NoError(t, raftnode.RemoveIncoming(dir))
	names, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, names, 1)
}

// A snapshot that would fill the disk is refused up front, because a full disk stops writes on all
// members.
func TestASnapshotWithoutDiskSpaceIsRefused(t *testing.T) {
	t.Parallel()
	const capacity = 10
	var claimed atomic.Int64
	claim := func(bytes int64) (func(), error) {
		if bytes > capacity {
			return nil, errors.New("the disk is full")
		}
		claimed.Add(bytes)
		return func() { claimed.Add(-bytes) }, nil
	}
	dir := t.TempDir()
	url, _ := serve(t, Config{ID: 2, ClusterID: cluster, Dir: dir, ClaimCopy: claim}, &fakeNode{}, "127.0.0.1:0")
	out := newTransport(Config{ID: 1, ClusterID: cluster})
	defer out.Close()
	require.NoError(t, out.AddPeer(2, []string{url}))
	err := out.SendSnapshot(t.Context(), snapMessage(), &bytesSnapshot{data: noise(capacity + 1), size: capacity + 1}, calm)
	require.ErrorContains(t, err, "the disk is full")
	names, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, names)
	require.NoError(t, out.SendSnapshot(t.Context(), snapMessage(), &bytesSnapshot{data: noise(capacity), size: capacity}, calm))
	eventually(t, "the room is given back", func() bool { return claimed.Load() == 0 })
}

// A connection that stands still is left, though hardly anything is sent on it: votes go over a new one.
func TestASilentConnectionIsLeft(t *testing.T) {
	t.Parallel()
	n := &fakeNode{}
	url, _ := serve(t, Config{ID: 2, ClusterID: cluster}, n, "127.0.0.1:0")
	w := newWire(t, url, 1<<30, true)
	out, _, _ := sending(t, w.url)
	p := &pair{out: out, to: n}
	p.connect(t)
	w.left.Store(0) // the next byte ends it
	out.Send([]*raftpb.Message{message(raftpb.MsgHeartbeat, 0, 0)})
	eventually(t, "it stands still", func() bool { return w.left.Load() < 0 })
	w.left.Store(1 << 30)
	before := len(n.messages())
	require.Eventually(t, func() bool {
		out.Send([]*raftpb.Message{message(raftpb.MsgVote, 0, 0)})
		return len(n.messages()) > before
	}, 30*time.Second, 500*time.Millisecond)
}
