package app

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/services/testutil/hosttest"
)

// shortLogs make members that were away for a moment need a snapshot.
func shortLogs() []string { return []string{"--snapshot-count=10", "--snapshot-catchup-entries=3"} }

// busy writes what a member that is away will find: keys, some of them deleted, leases and a compaction. It ends once no log holds what
// was written first: whichever of the others leads then, the member needs a snapshot, whatever its own log had beyond what it had applied.
// It returns the last revision.
func busy(t *testing.T, members []*member3) int64 {
	t.Helper()
	ask := func(method consensusv1.Method, request proto.Message) *consensusv1.Answer {
		return askLeader(t, members, call(t, method, request))
	}
	lease := read[pb.LeaseGrantResponse](t, ask(consensusv1.Method_METHOD_LEASE_GRANT, &pb.LeaseGrantRequest{TTL: 600}))
	view, err := leaderOf(t, members).node.machine.Current()
	require.NoError(t, err)
	first := view.Index
	view.Release()
	held := func(m *member3) bool { return m.node.raft.LogBegins() <= first }
	for i := 0; ; i++ {
		key := fmt.Appendf(nil, "busy-%d", i%7)
		written := read[pb.PutResponse](t, ask(consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: key, Lease: lease.GetID()}))
		if i%5 == 4 {
			ask(consensusv1.Method_METHOD_DELETE_RANGE, &pb.DeleteRangeRequest{Key: key})
		}
		if i == 10 {
			compact := &pb.CompactionRequest{Revision: written.GetHeader().GetRevision() - 5}
			read[pb.CompactionResponse](t, ask(consensusv1.Method_METHOD_COMPACT, compact))
		}
		if i > 20 && !slices.ContainsFunc(members, held) {
			return written.GetHeader().GetRevision()
		}
		require.Less(t, i, 10_000, "the logs are not cut")
	}
}

func (m *member3) index() uint64 { return m.node.raft.Status().Applied }

func followerOf(t *testing.T, members []*member3) *member3 {
	t.Helper()
	leader := leaderOf(t, members)
	for _, m := range members {
		if m != leader {
			return m
		}
	}
	return nil
}

func without(members []*member3, away *member3) (others []*member3) {
	for _, m := range members {
		if m != away {
			others = append(others, m)
		}
	}
	return others
}

var errKilled = errors.New("killed here")

// A node that is killed anywhere while it takes over a snapshot goes on from there at its next start.
func TestKilledDuringAnInstall(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, append(shortLogs(), "--heartbeat-interval=100", "--election-timeout=1000")...)
		put(t, members, "a")
		awaitNames(t, members)
		for _, step := range []raftnode.SnapshotStep{raftnode.SnapshotReceived, raftnode.SnapshotMarked, raftnode.SnapshotInstalled} {
			away := followerOf(t, members)
			before := away.index()
			require.NoError(t, away.stop())
			busy(t, without(members, away))

			copied := filepath.Join(t.TempDir(), "copy")
			var once sync.Once
			reached := make(chan struct{})
			away.cfg.onSnapshot = func(at raftnode.SnapshotStep) error {
				if at != step {
					return nil
				}
				once.Do(func() {
					if err := os.CopyFS(copied, os.DirFS(away.cfg.DataDir)); err != nil {
						t.Errorf("copy of the data directory: %v", err)
					}
					close(reached)
				})
				return errKilled
			}
			away.start(hosttest.Listen(t, away.address))
			select {
			case <-reached:
			case <-time.After(time.Minute):
				t.Fatalf("%s was not reached", step)
			}
			_ = away.stop() // with the failure that it was given

			away.cfg.DataDir, away.cfg.onSnapshot = copied, nil
			incoming, err := filepath.Glob(filepath.Join(away.cfg.dir().SnapDir(), "incoming-*"))
			require.NoError(t, err)
			require.Len(t, incoming, map[raftnode.SnapshotStep]int{raftnode.SnapshotReceived: 1, raftnode.SnapshotMarked: 1}[step], "%s", step)
			node, err := Open(away.cfg, discarding())
			require.NoError(t, err, "%s", step)
			begins := node.disk.State.Snapshot.Index
			if step == raftnode.SnapshotReceived {
				require.LessOrEqual(t, begins, before, "the old state goes on")
			} else {
				require.Greater(t, begins, before)
				require.Equal(t, begins, node.raft.Status().Applied, "the snapshot is the state")
			}
			require.NoError(t, node.Close())
			left, err := filepath.Glob(filepath.Join(away.cfg.dir().SnapDir(), "incoming-*"))
			require.NoError(t, err)
			require.Empty(t, left)

			away.start(hosttest.Listen(t, away.address))
			equalHashes(t, members, put(t, members, "after-"+string(step)))
		}
	})
}

// A leader that was cut off gets a snapshot while it runs: followers of its feed hear of the jump before anything else, views stay what
// they were, reads that waited are answered from the new state, and writes that raft took are settled as open.
func TestSnapshotUnderARunningNode(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newClusterWith(t, longTimeout, append(shortLogs(), "--heartbeat-interval=100", "--election-timeout=1000")...)
		put(t, members, "a")
		awaitNames(t, members)
		began := time.Now()
		old, answers := strandWrite(t, members, cutOff)
		feed, err := consensusv1.NewConsensusClient(old.calls).Feed(t.Context(), &consensusv1.FeedRequest{Name: "test"})
		require.NoError(t, err)
		messages := make(chan *feedv1.Message, 1<<16)
		go func() {
			for {
				m, err := feed.Recv()
				if err != nil {
					return
				}
				messages <- m
			}
		}()
		kept, err := old.node.machine.Current()
		require.NoError(t, err)
		head := kept.KV.Revision()

		reader := newCaller(t, old.calls)
		reads := make(chan *consensusv1.Answer, 1)
		question := call(t, consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("busy-6")})
		go func() { reads <- reader.do(question)[0] }()
		last := busy(t, without(members, old))
		heal(members)

		write := <-answers
		require.Less(t, time.Since(began), old.cfg.limits().RequestTimeout, "the write waited for its time-out")
		require.False(t, write.GetNotProposed(), "the outcome is unknown after a snapshot: %s", write.GetMessage())
		require.Equal(t, codes.Unavailable, codes.Code(write.GetCode()), write.GetMessage())
		require.GreaterOrEqual(t, read[pb.RangeResponse](t, <-reads).GetHeader().GetRevision(), last)

		// The feed: nothing above the old head before the reset, and the reset says all that there is.
		for reset := false; !reset; {
			m := <-messages
			if reset = m.GetReset_(); !reset {
				require.LessOrEqual(t, m.GetLastRevision(), head)
				require.LessOrEqual(t, m.GetHeadRevision(), head)
				continue
			}
			require.Greater(t, m.GetHeadRevision(), head)
			require.Equal(t, m.GetHeadRevision(), m.GetLastRevision())
			require.Positive(t, m.GetCompactRevision())
			require.Positive(t, m.GetLeaseSequence())
			require.Empty(t, m.GetRevisions())
		}

		// The view of before still reads its own file.
		got, err := kept.KV.Range(&pb.RangeRequest{Key: []byte("a")}, kept.Values)
		require.NoError(t, err)
		require.Equal(t, head, kept.KV.Revision())
		require.Len(t, got.GetKvs(), 1)
		kept.Release()
		equalHashes(t, members, put(t, members, "z"))
	})
}

// A restarted member that needs a snapshot serves no reads until it has one. It would otherwise
// return stale data or never answer.
func TestAMemberThatCatchesUpServesNoReads(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, append(shortLogs(), "--snapshot-send-bytes-per-second=1048576", "--heartbeat-interval=100", "--election-timeout=1000")...)
		put(t, members, "before")
		away := followerOf(t, members)
		others := without(members, away)
		require.NoError(t, away.stop())
		for i := range 40 {
			askLeader(t, others, call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i), Value: make([]byte, 100<<10)}))
		}
		cutLogs(t, others) // otherwise the member may catch up from the log, which has no rate limit
		revision := put(t, others, "after")
		away.start(hosttest.Listen(t, away.address))
		c, refused := newCaller(t, away.calls), 0
		ask := func(serializable bool) bool {
			request := &pb.RangeRequest{Key: []byte("after"), Serializable: serializable}
			answer := c.do(call(t, consensusv1.Method_METHOD_RANGE, request))[0]
			switch {
			case away.node.raft.Status().Leader == 0: // it serves what it has
				return false
			case answer.GetNotProposed():
				refused++
				return false
			}
			require.GreaterOrEqual(t, read[pb.RangeResponse](t, answer).GetHeader().GetRevision(), revision)
			return true
		}
		// A stream is not begun from the old state either.
		part := func() (int64, error) {
			request := call(t, consensusv1.Method_METHOD_RANGE_STREAM, &pb.RangeRequest{Key: []byte("after"), Serializable: true})
			stream, err := consensusv1.NewConsensusClient(away.calls).Stream(t.Context(), &consensusv1.StreamCall{Call: request})
			require.NoError(t, err)
			first, err := stream.Recv()
			return first.GetRevision(), err
		}
		require.Eventually(t, func() bool { return away.node.raft.Status().Leader != 0 }, time.Minute, time.Millisecond)
		if got, err := part(); err == nil {
			require.GreaterOrEqual(t, got, revision)
		}
		require.Eventually(t, func() bool { return ask(true) && ask(false) }, time.Minute, 20*time.Millisecond)
		require.NotZero(t, refused)
	})
}

// A member that has served nothing since its start, and then loses the others, answers serializable reads from what it has.
func TestAMemberThatIsLeftAloneServesWhatItHas(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, "--heartbeat-interval=100", "--election-timeout=1000")
		put(t, members, "a")
		alone := followerOf(t, members)
		others := without(members, alone)
		equalHashes(t, members, 2)
		awaitNames(t, members)
		require.NoError(t, alone.stop())
		alone.start(hosttest.Listen(t, alone.address))
		require.Eventually(t, alone.node.machine.Joined, 20*time.Second, time.Millisecond)
		cutOff(alone, others)
		request := &pb.RangeRequest{Key: []byte("a"), Serializable: true}
		c := newCaller(t, alone.calls)
		for range 2 {
			answer := c.do(call(t, consensusv1.Method_METHOD_RANGE, request), call(t, consensusv1.Method_METHOD_RANGE, request))
			for _, a := range answer {
				require.EqualValues(t, 1, read[pb.RangeResponse](t, a).Count)
			}
		}
		heal(members)
	})
}

// A snapshot that differs from the announced one is rejected before the log gets a snapshot record.
func TestAnotherSnapshotIsRefused(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		node := runNode(t, testConfig(t, t.TempDir()))
		dbSnapshot, err := node.machine.DBSnapshot(t.Context())
		require.NoError(t, err)
		path := filepath.Join(t.TempDir(), "image")
		f, err := os.Create(filepath.Clean(path))
		require.NoError(t, err)
		_, err = dbSnapshot.WriteTo(f)
		require.NoError(t, err)
		require.NoError(t, errors.Join(f.Close(), dbSnapshot.Close()))
		require.NoError(t, peers.CheckSnapshot(dbSnapshot.Metadata(), path))
		for says, change := range map[string]func(*raftpb.SnapshotMetadata){
			"announced as of index": func(m *raftpb.SnapshotMetadata) { m.Index = new(m.GetIndex() + 1) },
			"in term":               func(m *raftpb.SnapshotMetadata) { m.Term = new(m.GetTerm() + 1) },
			"membership":            func(m *raftpb.SnapshotMetadata) { m.ConfState = &raftpb.ConfState{Voters: []uint64{1}} },
		} {
			changed := proto.Clone(dbSnapshot.Metadata()).(*raftpb.SnapshotMetadata)
			change(changed)
			m := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), Snapshot: &raftpb.Snapshot{Metadata: changed}}
			err := peers.Receiver{Node: node.raft}.ReceiveSnapshot(t.Context(), m, path)
			require.ErrorIs(t, err, raftnode.ErrSnapshotRefused)
			require.ErrorContains(t, err, says)
		}
		require.NoError(t, os.WriteFile(path, []byte(strings.Repeat("x", 1<<16)), 0o600))
		require.ErrorContains(t, peers.CheckSnapshot(dbSnapshot.Metadata(), path), "cannot be read")
	})
}

// Old segments of the log go while writes go on, so the log takes as much space as its newest entries need.
func TestLogOnDiskIsBounded(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		cfg := testConfig(t, t.TempDir(), "--snapshot-count=20", "--snapshot-catchup-entries=10")
		node := runNode(t, cfg)
		c := newCaller(t, node.direct)
		const values, size = 160, 100 << 10
		for i := range values {
			request := &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i%4), Value: make([]byte, size)}
			read[pb.PutResponse](t, c.do(call(t, consensusv1.Method_METHOD_PUT, request))[0])
		}
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			bytes := int64(0)
			files, err := os.ReadDir(cfg.dir().LogDir())
			require.NoError(c, err)
			for _, f := range files {
				info, err := f.Info()
				if err == nil { // it may just go
					bytes += info.Size()
				}
			}
			// 30 entries of 100 KiB, in segments of 1 MiB, one of them begun and one spare.
			require.LessOrEqual(c, bytes, int64(7<<20), "of %d written", values*size)
		}, 20*time.Second, 50*time.Millisecond)
	})
}

// A rate too low for a snapshot to make progress is rejected with a one-line error.
func TestSnapshotRate(t *testing.T) {
	t.Parallel()
	cfg := NewConfig()
	cfg.Name, cfg.HeartbeatMs, cfg.ElectionMs, cfg.SnapshotBytesPerSecond = "n", 100, 1000, snapshotRateLeast-1
	require.ErrorContains(t, cfg.Finish(), "--snapshot-send-bytes-per-second=1048575 is too little")
	cfg = testConfig(t, t.TempDir())
	require.Equal(t, []uint64{10_000, 5_000, autoRate}, []uint64{cfg.SnapshotCount, cfg.CatchUpEntries, cfg.SnapshotBytesPerSecond})
}

// What could be let in and not be sent on to the other members is refused, with one line.
func TestTheLargestRequest(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, t.TempDir(), "--max-request-bytes=536870912")
	cfg.RequestBytesMax++
	require.ErrorContains(t, cfg.Finish(), "--max-request-bytes=536870913 is more than members can send each other: give at most 536870912")
}
