package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/services/testutil/hosttest"
)

func TestMain(m *testing.M) {
	if how := os.Getenv(diskChildEnv); how != "" {
		os.Exit(diskChild(how))
	}
	hosttest.Install(100 * time.Microsecond) // followers then learn of a commit after the leader
	testutil.MainWithoutLeaks(m)
}

// member3 is one of three nodes that talk over gRPC, and may be stopped and started again. Its tests run in simulated time.
type member3 struct {
	t       *testing.T
	cfg     *Config
	address string

	// free are the free bytes of its disk.
	free     *atomic.Int64
	firewall firewall

	node    *Node
	calls   *inprocess.Conn
	cancel  context.CancelFunc
	done    chan error
	running bool
}

// newCluster starts three nodes on free ports.
func newCluster(t *testing.T, args ...string) []*member3 {
	t.Helper()
	return newClusterWith(t, func(*Config) {}, args...)
}

// newClusterWith starts three nodes whose configuration was changed first.
func newClusterWith(t *testing.T, set func(*Config), args ...string) []*member3 {
	t.Helper()
	members, listeners := readyCluster(t, args...)
	for i, m := range members {
		set(m.cfg)
		m.start(listeners[i])
	}
	return members
}

// longTimeout raises the request timeout so that a prompt answer cannot be confused with a timeout.
func longTimeout(cfg *Config) { cfg.requestTimeout = 25 * time.Second }

// readyCluster gives three nodes that are to be started, each with its listener.
func readyCluster(t *testing.T, args ...string) ([]*member3, []net.Listener) {
	t.Helper()
	listeners, cluster := make([]net.Listener, 3), make([]string, 3)
	for i := range listeners {
		listeners[i] = hosttest.Listen(t, ownHost()+":0")
		cluster[i] = fmt.Sprintf("n%d=http://%s", i+1, listeners[i].Addr())
	}
	members := make([]*member3, 3)
	for i, listener := range listeners {
		url := "http://" + listener.Addr().String()
		flags := append([]string{
			fmt.Sprintf("--name=n%d", i+1), "--initial-cluster=" + strings.Join(cluster, ","),
			"--initial-advertise-peer-urls=" + url, "--listen-peer-urls=" + url,
		}, args...)
		m := &member3{t: t, address: listener.Addr().String(), cfg: testConfig(t, t.TempDir(), flags...), free: &atomic.Int64{}}
		m.free.Store(1 << 40)
		m.cfg.diskFree = func() (int64, error) { return m.free.Load(), nil }
		members[i] = m
		t.Cleanup(func() { require.NoError(t, m.stop()) })
	}
	return members, listeners
}

// ownHost is a host of this machine that nobody else listens on: a port of it that is closed is still free when it is opened again.
func ownHost() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
}

func (m *member3) start(listener net.Listener) {
	m.t.Helper()
	logger := slog.New(slog.DiscardHandler)
	node, err := Open(m.cfg, discarding())
	require.NoError(m.t, err)
	m.node, m.calls, m.running = node, inprocess.New(Program), true
	node.RegisterConsensus(m.calls)
	server := grpcserver.New(grpcserver.Config{
		Logger: logger, Internal: true, RecvBytesMax: PeerBytesMax, GraceMax: 10 * time.Millisecond,
		Stream: []grpc.StreamServerInterceptor{m.firewall.intercept},
	}, listener)
	node.Register(server)
	group := lifecycle.NewGroup(logger, 0, append(node.Parts(), server.Part("server"), node.LastPart())...)
	var ctx context.Context
	ctx, m.cancel = context.WithCancel(context.Background())
	m.done = make(chan error, 1)
	go func() { m.done <- group.Run(ctx) }()
}

func (m *member3) stop() error {
	if !m.running {
		return nil
	}
	m.running = false
	m.calls.Close()
	m.cancel()
	return errors.Join(<-m.done, m.node.Close())
}

// leaderOf waits until one of the running members leads, and all of them know it.
func leaderOf(t *testing.T, members []*member3) *member3 {
	t.Helper()
	var leader *member3
	require.Eventually(t, func() bool {
		leader = nil
		for _, m := range members {
			if m.running && m.node.raft.Status().Leader == m.node.memberID {
				leader = m
			}
		}
		for _, m := range members {
			if leader != nil && m.running && m.node.raft.Status().Leader != leader.node.memberID {
				return false
			}
		}
		return leader != nil
	}, 20*time.Second, 5*time.Millisecond)
	return leader
}

// No two members commit to their databases at the same time, also after one has gone.
func TestMembersCommitInStaggeredSlots(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, "--strict-reconfig-check=false") // with one away it refuses until all others are known to be well
		staggered := func(members []*member3) func() bool {
			return func() bool {
				seen := map[time.Duration]bool{}
				for i := range members {
					seen[store.DefaultCommitInterval/time.Duration(len(members))*time.Duration(i)] = true
				}
				for _, m := range members {
					delete(seen, m.node.disk.Store.CommitSlot())
				}
				return len(seen) == 0
			}
		}
		require.Eventually(t, staggered(members), 20*time.Second, 5*time.Millisecond)
		leader := leaderOf(t, members)
		gone := slices.IndexFunc(members, func(m *member3) bool { return m != leader })
		away := members[gone]
		require.NoError(t, away.stop())
		rest := slices.Delete(slices.Clone(members), gone, gone+1)
		change[pb.MemberRemoveResponse](t, rest, call(t, consensusv1.Method_METHOD_MEMBER_REMOVE, &pb.MemberRemoveRequest{ID: away.node.memberID}))
		require.Eventually(t, staggered(rest), 20*time.Second, 5*time.Millisecond)
	})
}

// put writes through the current leader, and retries a write that was certainly not proposed.
func put(t *testing.T, members []*member3, key string) int64 {
	t.Helper()
	answer := askLeader(t, members, call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte(key), Value: []byte(key)}))
	return read[pb.PutResponse](t, answer).GetHeader().GetRevision()
}

// equalHashes waits until all members are at a revision and says that they hold the same.
func equalHashes(t *testing.T, members []*member3, revision int64) {
	t.Helper()
	hashes := map[uint32]bool{}
	for _, m := range members {
		view, err := m.node.machine.AtRevision(t.Context(), revision)
		require.NoError(t, err)
		view.Release()
		answer := newCaller(t, m.calls).do(call(t, consensusv1.Method_METHOD_HASH_KV, &pb.HashKVRequest{Revision: revision}))[0]
		hashes[read[pb.HashKVResponse](t, answer).GetHash()] = true
	}
	require.Len(t, hashes, 1)
}

// A member that is asked about itself shows what was just acknowledged, wherever that was. Without a leader it answers all the same.
func TestMembersShowWhatWasAcknowledged(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, "--strict-reconfig-check=false", "--heartbeat-interval=100", "--election-timeout=1000")
		awaitNames(t, members)
		for i := range 20 {
			callers := make([]*caller, len(members)) // a caller's time is bounded
			for i, m := range members {
				callers[i] = newCaller(t, m.calls)
			}
			added := change[pb.MemberAddResponse](t, members, call(t, consensusv1.Method_METHOD_MEMBER_ADD, &pb.MemberAddRequest{
				PeerURLs: []string{fmt.Sprintf("http://127.0.0.1:%d", i+1)}, IsLearner: true, // an id is made of the URL
			}))
			for _, c := range callers {
				require.Len(t, read[pb.MemberListResponse](t, c.one(consensusv1.Method_METHOD_MEMBER_LIST, &pb.MemberListRequest{})).GetMembers(), 4)
			}
			change[pb.MemberRemoveResponse](t, members, call(t, consensusv1.Method_METHOD_MEMBER_REMOVE, &pb.MemberRemoveRequest{ID: added.GetMember().GetID()}))
			for _, c := range callers {
				require.Len(t, read[pb.MemberListResponse](t, c.one(consensusv1.Method_METHOD_MEMBER_LIST, &pb.MemberListRequest{})).GetMembers(), 3)
			}
			revision := put(t, members, "k")
			for _, c := range callers {
				require.Equal(t, revision, read[pb.StatusResponse](t, c.one(consensusv1.Method_METHOD_STATUS, &pb.StatusRequest{})).GetHeader().GetRevision())
			}
		}
		last := members[0]
		for _, m := range members[1:] {
			require.NoError(t, m.stop())
		}
		require.Eventually(t, func() bool { return last.node.raft.Status().Leader == 0 }, 20*time.Second, 5*time.Millisecond)
		c := newCaller(t, last.calls)
		read[pb.StatusResponse](t, c.one(consensusv1.Method_METHOD_STATUS, &pb.StatusRequest{}))
		read[pb.MemberListResponse](t, c.one(consensusv1.Method_METHOD_MEMBER_LIST, &pb.MemberListRequest{}))
	})
}

// A backup of any member, and the hash of its database, have what was just acknowledged elsewhere. Without a leader a backup has what there is.
func TestBackupsHaveWhatWasAcknowledged(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, "--heartbeat-interval=100", "--election-timeout=1000")
		awaitNames(t, members)
		for range 10 {
			revision := put(t, members, "k")
			for _, m := range members {
				require.Equal(t, revision, backedUp(t, m))
			}
			callers := make([]*caller, len(members)) // a caller's time is bounded
			for i, m := range members {
				callers[i] = newCaller(t, m.calls)
			}
			revision = put(t, members, "k")
			for _, c := range callers {
				require.Equal(t, revision, read[pb.HashResponse](t, c.one(consensusv1.Method_METHOD_HASH, &pb.HashRequest{})).GetHeader().GetRevision())
			}
		}
		revision, last := put(t, members, "k"), members[0]
		require.Equal(t, revision, backedUp(t, last))
		for _, m := range members[1:] {
			require.NoError(t, m.stop())
		}
		require.Eventually(t, func() bool { return last.node.raft.Status().Leader == 0 }, 20*time.Second, 5*time.Millisecond)
		require.Equal(t, revision, backedUp(t, last))
	})
}

// backedUp takes a snapshot of a member and gives its revision.
func backedUp(t *testing.T, m *member3) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), answeredWithin)
	defer cancel()
	stream, err := consensusv1.NewConsensusClient(m.calls).Stream(ctx, &consensusv1.StreamCall{
		Call: call(t, consensusv1.Method_METHOD_SNAPSHOT, &pb.SnapshotRequest{}),
	})
	require.NoError(t, err)
	file, err := os.Create(filepath.Join(t.TempDir(), "backup.db"))
	require.NoError(t, err)
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		message := &pb.SnapshotResponse{}
		require.NoError(t, proto.Unmarshal(part.GetResponse(), message))
		_, err = file.Write(message.GetBlob())
		require.NoError(t, err)
	}
	require.NoError(t, file.Close())
	status, err := restore.ReadStatus(file.Name())
	require.NoError(t, err)
	return status.Revision
}

// awaitNames waits until every member knows the names and client URLs of all: from then on the member list changes no more.
func awaitNames(t *testing.T, members []*member3) {
	t.Helper()
	for _, m := range members {
		require.Eventually(t, func() bool {
			view, err := m.node.machine.Current()
			require.NoError(t, err)
			defer view.Release()
			named := 0
			for _, m := range view.Members.Members() {
				if m.Name != "" && len(m.ClientURLs) > 0 {
					named++
				}
			}
			return named == len(members)
		}, 20*time.Second, 10*time.Millisecond)
	}
}

// With the leader gone the others go on; it comes back and holds what they wrote. Leadership is handed over before a stop,
// and every member's name and URLs find their way into the list.
func TestThreeNodesOutliveTheirLeader(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t)
		for i := range 5 {
			put(t, members, fmt.Sprintf("before-%d", i))
		}
		awaitNames(t, members)
		first := leaderOf(t, members)
		require.NoError(t, first.stop())
		for i := range 5 {
			put(t, members, fmt.Sprintf("without-%d", i))
		}
		first.start(hosttest.Listen(t, first.address))
		last := put(t, members, "after")
		equalHashes(t, members, last)
	})
}

// A write that a leader took and could not commit is settled as soon as the next leader's log shows that it is lost.
func TestALostWriteIsReportedAsNotProposed(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newClusterWith(t, longTimeout, "--heartbeat-interval=100", "--election-timeout=1000")
		put(t, members, "a")
		awaitNames(t, members)
		old, answers := strandWrite(t, members, mute)
		leaderOf(t, without(members, old))
		heal(members)
		select {
		case answer := <-answers:
			require.True(t, answer.GetNotProposed(), answer.GetMessage())
			require.Equal(t, codes.FailedPrecondition, codes.Code(answer.GetCode()))
		case <-time.After(old.cfg.limits().RequestTimeout - 200*time.Millisecond):
			t.Fatal("the write waits for its time-out")
		}
		last := put(t, members, "b")
		equalHashes(t, members, last)
		got := newCaller(t, old.calls).do(call(t, consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("lost")}))[0]
		require.Zero(t, read[pb.RangeResponse](t, got).GetCount())
	})
}

// compact compacts through the current leader.
func compact(t *testing.T, members []*member3, revision int64) {
	t.Helper()
	read[pb.CompactionResponse](t, askLeader(t, members, call(t, consensusv1.Method_METHOD_COMPACT, &pb.CompactionRequest{Revision: revision, Physical: true})))
}
