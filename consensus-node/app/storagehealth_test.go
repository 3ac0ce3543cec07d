package app

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/services/testutil/hosttest"
)

const (
	lowFreeBytes   = 1 << 20
	ampleFreeBytes = 1 << 40
)

func steadyCluster(t *testing.T) []*member3 {
	t.Helper()
	members := newCluster(t, append(shortLogs(), "--heartbeat-interval=100", "--election-timeout=1000", "--strict-reconfig-check=false")...)
	awaitNames(t, members)
	return members
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, 30*time.Second, 5*time.Millisecond, what)
}

func (m *member3) leads() bool { return m.node.raft.Status().Leader == m.node.memberID }

// requireFault waits until a member reports the fault in its health check and its Status.
func requireFault(t *testing.T, m *member3, fault error) {
	t.Helper()
	await(t, "the fault is found", func() bool { return m.node.raft.Fault() != nil })
	require.ErrorIs(t, m.node.Healthy(t.Context()), fault)
	answer := newCaller(t, m.calls).one(consensusv1.Method_METHOD_STATUS, &pb.StatusRequest{})
	require.Contains(t, strings.Join(read[pb.StatusResponse](t, answer).GetErrors(), "\n"), fault.Error())
}

// oldValue is stored in a leaf that later commits do not rewrite.
func oldValue() []byte { return bytes.Repeat([]byte("old value "), 50) }

func putOldValue(t *testing.T, members []*member3) {
	t.Helper()
	for i := range 40 {
		request := &pb.PutRequest{Key: fmt.Appendf(nil, "key-%d", i), Value: make([]byte, 500)}
		if i == 15 {
			request.Value = oldValue()
		}
		read[pb.PutResponse](t, askLeader(t, members, call(t, consensusv1.Method_METHOD_PUT, request)))
	}
}

// zeroOldLeaf zeroes the first sector of each page that holds oldValue.
func zeroOldLeaf(t *testing.T, path string) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	require.True(t, bytes.Contains(data, oldValue()))
	for at, size := 0, os.Getpagesize(); at < len(data); at += size {
		if bytes.Contains(data[at:min(at+size, len(data))], oldValue()) {
			_, err := f.WriteAt(make([]byte, 512), int64(at))
			require.NoError(t, err)
		}
	}
}

// cutLogs writes until no member's log reaches back to its current last entry.
func cutLogs(t *testing.T, members []*member3) {
	t.Helper()
	last := leaderOf(t, members).node.raft.Status().Commit
	for _, m := range members {
		for m.node.raft.LogBegins() <= last {
			put(t, members, "filler")
			require.NoError(t, m.node.disk.Store.Flush(t.Context()))
		}
	}
}

func saveSnapshot(t *testing.T, m *member3) error {
	t.Helper()
	stream, err := consensusv1.NewConsensusClient(m.calls).Stream(t.Context(), &consensusv1.StreamCall{
		Call: call(t, consensusv1.Method_METHOD_SNAPSHOT, &pb.SnapshotRequest{}),
	})
	for err == nil {
		_, err = stream.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func TestADamagedLeaderStepsDownInsteadOfSendingASnapshot(t *testing.T) {
	for _, receiver := range []string{"follower", "new learner"} {
		t.Run(receiver, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				members := steadyCluster(t)
				var behind *member3
				running := members
				if receiver == "follower" {
					behind = followerOf(t, members)
					require.NoError(t, behind.stop())
					running = without(members, behind)
				}
				putOldValue(t, running)
				cutLogs(t, running)
				damaged := leaderOf(t, running)
				zeroOldLeaf(t, damaged.cfg.dir().DatabasePath())
				if receiver == "follower" {
					behind.start(hosttest.Listen(t, behind.address))
				} else {
					behind, _ = joiner(t, members, "n4", true)
					behind.join()
				}

				requireFault(t, damaged, store.ErrCorrupt)
				await(t, "leadership moves", func() bool { return !damaged.leads() })
				healthy := append(without(running, damaged), behind)
				equalHashes(t, healthy, put(t, running, "after"))
				require.NotEqual(t, damaged, leaderOf(t, running))
				for _, m := range healthy {
					require.NoError(t, m.node.Healthy(t.Context()))
					require.NoError(t, saveSnapshot(t, m))
				}
				answer := newCaller(t, damaged.calls).one(consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("key-15"), Serializable: true})
				require.True(t, answer.GetNotProposed(), "reads go to the leader")
			})
		})
	}
}

func TestMaintenanceOfADamagedMemberFails(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := steadyCluster(t)
		putOldValue(t, members)
		m := followerOf(t, members)
		require.NoError(t, saveSnapshot(t, m))
		zeroOldLeaf(t, m.cfg.dir().DatabasePath())

		err := saveSnapshot(t, m)
		require.Equal(t, codes.DataLoss, status.Code(err))
		require.ErrorContains(t, err, store.DamageRemedy)
		requireFault(t, m, store.ErrCorrupt)
		answer := newCaller(t, m.calls).one(consensusv1.Method_METHOD_DEFRAGMENT, &pb.DefragmentRequest{})
		require.Equal(t, codes.DataLoss, codes.Code(answer.GetCode()), answer.GetMessage())
		put(t, members, "after")
	})
}

// A sender of an earlier release does not verify its snapshot.
func TestADamagedSnapshotIsRefused(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := steadyCluster(t)
		putOldValue(t, members)
		sender, m := leaderOf(t, members), followerOf(t, members)
		dbSnapshot, err := sender.node.machine.DBSnapshot(t.Context())
		require.NoError(t, err)
		var good bytes.Buffer
		_, err = dbSnapshot.WriteTo(&good)
		require.NoError(t, errors.Join(err, dbSnapshot.Close()))
		replace := func(old, with string) func(string) {
			return func(path string) {
				require.NoError(t, os.WriteFile(path, bytes.ReplaceAll(good.Bytes(), []byte(old), []byte(with)), 0o600))
			}
		}
		for name, damage := range map[string]func(path string){
			"zeroed leaf":           func(path string) { zeroOldLeaf(t, path) },
			"undecodable key-value": replace("\n\x06key-15", "\xff\x06key-15"),
			"undecodable member":    replace(`"peerURLs":[`, `"peerURLs":}`),
		} {
			path := filepath.Join(t.TempDir(), "snapshot")
			require.NoError(t, os.WriteFile(path, good.Bytes(), 0o600))
			damage(path)
			message := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), Snapshot: &raftpb.Snapshot{Metadata: dbSnapshot.Metadata()}}
			err := peers.Receiver{Node: m.node.raft}.ReceiveSnapshot(t.Context(), message, path)
			require.ErrorIs(t, err, raftnode.ErrSnapshotRefused, name)
			require.ErrorIs(t, err, store.ErrCorrupt, name)
			if name != "undecodable member" { // a restore replaces the members
				_, err = restore.ReadStatus(path)
				require.ErrorIs(t, err, store.ErrUnreadable, name)
			}
		}
		require.NoError(t, m.node.Healthy(t.Context()))
		require.NoError(t, sender.node.Healthy(t.Context()))
	})
}

// addLearner starts a learner whose free space the test controls.
func addLearner(t *testing.T, members []*member3) *member3 {
	t.Helper()
	m, _ := joiner(t, members, "n4", true)
	m.free = &atomic.Int64{}
	m.free.Store(ampleFreeBytes)
	m.cfg.diskFree = func() (int64, error) { return m.free.Load(), nil }
	m.join()
	await(t, "the learner has joined", m.node.Listed)
	return m
}

func TestAMemberLowOnSpaceTakesOnlyItselfOut(t *testing.T) {
	for role, pick := range map[string]func(*testing.T, []*member3) *member3{"follower": followerOf, "leader": leaderOf, "learner": addLearner} {
		t.Run(role, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				members := steadyCluster(t)
				low := pick(t, members)
				low.free.Store(lowFreeBytes)
				requireFault(t, low, space.ErrLow)
				await(t, "leadership moves", func() bool { return !low.leads() })
				await(t, "the member stops applying", func() bool {
					put(t, members, "a")
					return low.index()+20 < leaderOf(t, members).index()
				})
				cutLogs(t, without(members, low))
				c := newCaller(t, leaderOf(t, members).calls)
				read[pb.LeaseGrantResponse](t, c.one(consensusv1.Method_METHOD_LEASE_GRANT, &pb.LeaseGrantRequest{TTL: 600}))
				require.Empty(t, c.alarms())
				moved := c.one(consensusv1.Method_METHOD_MOVE_LEADER, &pb.MoveLeaderRequest{TargetID: low.node.memberID})
				require.Equal(t, rpctypes.ErrorDesc(rpctypes.ErrGRPCBadLeaderTransferee), moved.GetMessage())
				for _, serializable := range []bool{false, true} {
					answer := newCaller(t, low.calls).one(consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("a"), Serializable: serializable})
					require.True(t, answer.GetNotProposed(), "reads go to the leader")
				}
				require.ErrorContains(t, saveSnapshot(t, low), "out of date")

				low.free.Store(ampleFreeBytes)
				equalHashes(t, append(without(members, low), low), put(t, members, "b"))
				await(t, "the member is healthy again", func() bool { return low.node.Healthy(t.Context()) == nil })
			})
		})
	}
}

func TestWritesAreRefusedWhileNoQuorumHasSpace(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := steadyCluster(t)
		put(t, members, "a")
		ask := func(method consensusv1.Method, request proto.Message) (answer *consensusv1.Answer) {
			await(t, "a leadership transfer ends", func() bool {
				answer = newCaller(t, leaderOf(t, members).calls).one(method, request)
				return !answer.GetNotProposed()
			})
			return answer
		}
		for _, low := range [][]*member3{members[:2], members} {
			for _, m := range low {
				m.free.Store(lowFreeBytes)
				requireFault(t, m, space.ErrLow)
			}
			await(t, "writes are restricted", func() bool {
				leader := leaderOf(t, members)
				return leader.node.raft.WritesRestricted() && (len(low) == len(members) || leader == members[2])
			})
			requireNoSpace(t, ask(consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte("b")}))
			requireNoSpace(t, ask(consensusv1.Method_METHOD_LEASE_GRANT, &pb.LeaseGrantRequest{TTL: 600}))
			read[pb.RangeResponse](t, ask(consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("a")}))
			read[pb.DeleteRangeResponse](t, ask(consensusv1.Method_METHOD_DELETE_RANGE, &pb.DeleteRangeRequest{Key: []byte("a")}))
			require.Empty(t, newCaller(t, leaderOf(t, members).calls).alarms())

			for _, m := range low {
				m.free.Store(ampleFreeBytes)
			}
			await(t, "all members recover", func() bool {
				return errors.Join(members[0].node.raft.Fault(), members[1].node.raft.Fault(), members[2].node.raft.Fault()) == nil &&
					!leaderOf(t, members).node.raft.WritesRestricted()
			})
			written := read[pb.PutResponse](t, ask(consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte("a")}))
			equalHashes(t, members, written.GetHeader().GetRevision())
		}
	})
}
