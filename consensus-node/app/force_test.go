package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/services/testutil/hosttest"
)

// putUncommitted cuts a leader off, appends a put to its log and returns the entry's index.
func putUncommitted(t *testing.T, leader *member3) uint64 {
	t.Helper()
	leader.node.transport.Close() // for good: a peer that is removed comes back if the member list is looked at just then
	request, err := proto.Marshal(&pb.PutRequest{Key: []byte("uncommitted")})
	require.NoError(t, err)
	command := &journalv1.Command{Command: &journalv1.Command_Put{Put: request}}
	data, err := (&journalv1.Entry{Version: apply.EntryVersion, Commands: []*journalv1.Command{command}}).MarshalVT()
	require.NoError(t, err)
	before := leader.node.disk.Log.LastIndex()
	_, err = leader.node.raft.Propose(t.Context(), data)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return leader.node.disk.Log.LastIndex() > before }, time.Second, time.Millisecond)
	return leader.node.disk.Log.LastIndex()
}

// With the majority gone, one member makes a cluster of its own: it keeps keys, leases, ids and the
// writes in its log, forgets the others for ever, raises the revision once, and no lease-service of before has a say.
func TestForceNewCluster(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, "--heartbeat-interval=100", "--election-timeout=1000")
		for i := range 20 {
			put(t, members, fmt.Sprintf("k%d", i))
		}
		awaitNames(t, members)
		lease := read[pb.LeaseGrantResponse](t, askLeader(t, members, call(t, consensusv1.Method_METHOD_LEASE_GRANT, &pb.LeaseGrantRequest{TTL: 600}))).GetID()
		instance := &feedv1.Instance{Name: "owner", Incarnation: 7, Address: "127.0.0.1:1"}
		var beat *consensusv1.LeaseHeartbeatResponse
		require.Eventually(t, func() bool {
			var err error
			beat, err = leaderOf(t, members).node.server.LeaseHeartbeat(t.Context(), &consensusv1.LeaseHeartbeatRequest{Instance: instance})
			return err == nil
		}, 20*time.Second, 10*time.Millisecond)
		last := put(t, members, "last")
		equalHashes(t, members, last) // every later leader knows that it is committed
		leader := leaderOf(t, members)
		clusterID, memberID := leader.node.Identity()
		var ids []uint64
		for _, m := range members {
			if m != leader {
				ids = append(ids, m.node.memberID)
			}
		}
		putUncommitted(t, leader)
		for _, m := range members {
			require.NoError(t, m.stop())
		}

		forced := []*member3{leader}
		var lineages []uint64
		for range 2 { // again is no harm
			leader.cfg.ForceNewCluster = true
			leader.start(hosttest.Listen(t, leader.address))
			require.Equal(t, leader, leaderOf(t, forced))
			list := read[pb.MemberListResponse](t, askLeader(t, forced, call(t, consensusv1.Method_METHOD_MEMBER_LIST, &pb.MemberListRequest{Linearizable: true})))
			require.Len(t, list.GetMembers(), 1)
			require.Equal(t, leader.cfg.Name, list.GetMembers()[0].GetName())
			gotCluster, gotMember := leader.node.Identity()
			require.Equal(t, clusterID, gotCluster)
			require.Equal(t, memberID, gotMember)
			for _, id := range ids {
				require.True(t, leader.node.views.Members().IsRemoved(id))
			}
			got := read[pb.RangeResponse](t, askLeader(t, forced, call(t, consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})))
			require.EqualValues(t, 22, got.GetCount())
			require.Equal(t, last+1+restore.DefaultBump, got.GetHeader().GetRevision())

			// The former owner may not expire its lease under the epoch that it knew.
			expired, err := leader.node.server.ExpireLeases(t.Context(), &consensusv1.ExpireLeasesRequest{
				Ids: []int64{lease}, Epoch: beat.GetLeaseMembership().GetEpoch(),
				Name: instance.GetName(), Incarnation: instance.GetIncarnation(),
			})
			require.NoError(t, err)
			require.Equal(t, []consensusv1.ExpireOutcome{consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_OWNER}, expired.GetOutcomes())
			view, err := leader.node.machine.Current()
			require.NoError(t, err)
			lineages = append(lineages, view.Leases.Cluster().GetLineage())
			view.Release()
			require.NoError(t, leader.stop())
		}
		require.Positive(t, lineages[0])
		require.Equal(t, lineages[0], lineages[1], "nothing was lost the second time, and no service has to end")

		// Without the flag the member accepts writes and the cluster grows again. A former member
		// learns that it was removed.
		leader.cfg.ForceNewCluster = false
		leader.start(hosttest.Listen(t, leader.address))
		put(t, forced, "after")
		added, _ := joiner(t, forced, "n4", false)
		added.join()
		forced = append(forced, added)
		equalHashes(t, forced, put(t, forced, "both"))
		for _, m := range members {
			if m != leader {
				m.start(hosttest.Listen(t, m.address))
				require.Equal(t, failure.ExitRemoved, failure.ExitCode(m.awaitEnd()))
			}
		}
	})
}

// The flag acts once. Left in place when the cluster has grown again it removes nobody, though nobody answers after a power cut; after a start
// without it, or once its mark is removed, it acts again.
func TestForceNewClusterLeftInPlace(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t)
		put(t, members, "a")
		awaitNames(t, members)
		alone := leaderOf(t, members)
		for _, m := range members {
			require.NoError(t, m.stop())
		}
		forced := []*member3{alone}
		alone.cfg.ForceNewCluster = true
		for i, again := range []func(grown []*member3){
			func(grown []*member3) {
				alone.cfg.ForceNewCluster = false
				for _, m := range grown {
					m.start(hosttest.Listen(t, m.address))
				}
				equalHashes(t, grown, put(t, grown, "all"))
				for _, m := range grown {
					require.NoError(t, m.stop())
				}
				alone.cfg.ForceNewCluster = true
			},
			func([]*member3) { require.NoError(t, os.Remove(alone.cfg.dir().ForcedPath())) },
		} {
			alone.start(hosttest.Listen(t, alone.address))
			put(t, forced, "forced")
			added, _ := joiner(t, forced, fmt.Sprintf("new%d", i), false)
			added.join()
			grown := []*member3{alone, added}
			equalHashes(t, grown, put(t, grown, "both"))
			require.NoError(t, added.stop())
			uncommitted := putUncommitted(t, alone)
			require.NoError(t, alone.stop())
			for range 2 {
				_, err := Open(alone.cfg, discarding())
				require.Equal(t, failure.ExitInput, failure.ExitCode(err), "%v", err)
				require.ErrorContains(t, err, "would now leave one of 2 members: remove the flag")
			}
			meta, err := store.ReadMeta(alone.cfg.dir().DatabasePath())
			require.NoError(t, err)
			require.Less(t, meta.Index, uncommitted, "the member may return to its cluster")
			again(grown)
		}
		alone.start(hosttest.Listen(t, alone.address))
		put(t, forced, "alone again")
	})
}

// Others that do not answer, or are without a leader, may be about to elect one: all may have just begun, or this member have led them until just now.
func TestForceNewClusterWaitsForAnElection(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, "--heartbeat-interval=100", "--election-timeout=1000")
		put(t, members, "a")
		awaitNames(t, members)
		forced := members[0]
		require.Eventually(t, func() bool { return forced.node.disk.Store.Durable() >= forced.node.raft.Status().Applied }, 20*time.Second, time.Millisecond)
		for _, m := range members {
			require.NoError(t, m.stop())
		}
		forced.cfg.ForceNewCluster = true
		join := func(ctx context.Context) error {
			return Join(ctx, forced.cfg, Dependencies{Logger: slog.New(slog.DiscardHandler)})
		}
		refused := make(chan error, 1)
		go func() { refused <- join(t.Context()) }()
		for _, m := range members[1:] {
			m.start(hosttest.Listen(t, m.address))
		}
		require.ErrorContains(t, <-refused, "and they have a leader")

		require.NoError(t, members[1].stop())
		ended, end := context.WithCancel(t.Context())
		end()
		require.ErrorIs(t, join(ended), context.Canceled)
		require.NoError(t, join(t.Context()), "the one that is left will have none")
	})
}

// A learner that is all that is left becomes the voter; a member that was removed cannot be it, and an empty directory begins as ever.
func TestForceNewClusterOfALearnerAndOfNobody(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t)
		last := put(t, members, "a")
		awaitNames(t, members)
		awaitConnected(t, members, 2)
		learner, _ := joiner(t, members, "n4", true)
		learner.join()
		equalHashes(t, append(members, learner), last)
		require.Eventually(t, learner.node.Listed, 20*time.Second, 5*time.Millisecond)
		for _, m := range append(members, learner) {
			require.NoError(t, m.stop())
		}
		learner.cfg.ForceNewCluster = true
		learner.start(hosttest.Listen(t, learner.address))
		require.Greater(t, put(t, []*member3{learner}, "b"), last)

		fresh := testConfig(t, t.TempDir(), "--force-new-cluster")
		runNode(t, fresh)
	})
}

func TestForceNewClusterKeepsTheHistory(t *testing.T) {
	t.Run("of the only member", func(t *testing.T) {
		testutil.Simulate(t, func(t *testing.T) {
			cfg := liveCopies(t)[0]
			cfg.ForceNewCluster = true
			_, revision := readKey(t, runNode(t, cfg))
			require.EqualValues(t, 21, revision)
		})
	})
	t.Run("on request", func(t *testing.T) {
		testutil.Simulate(t, func(t *testing.T) {
			members := newCluster(t, "--bump-revision=0")
			last := put(t, members, "a")
			awaitNames(t, members)
			forced := leaderOf(t, members)
			for _, m := range members {
				require.NoError(t, m.stop())
			}
			forced.cfg.ForceNewCluster = true
			forced.start(hosttest.Listen(t, forced.address))
			require.Equal(t, last+1, put(t, []*member3{forced}, "b"))
		})
	})
}

// A copy of the only member cannot know that it lacks writes, so the operator says so.
func TestForceNewClusterAppliesAGivenBumpOnce(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		cfg := testConfig(t, liveCopies(t)[0].DataDir, fmt.Sprint("--bump-revision=", restore.DefaultBump))
		for _, cfg.ForceNewCluster = range []bool{true, true, false} {
			node := runNode(t, cfg)
			writes, revision := readKey(t, node)
			require.EqualValues(t, 20, writes)
			require.EqualValues(t, 21+restore.DefaultBump, revision)
			node.stop()
		}
	})
}

// The database has an entry that the cluster has never committed, and the log cannot be written.
func TestAnInterruptedForceMustBeCompleted(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, "--heartbeat-interval=100", "--election-timeout=1000")
		last := put(t, members, "a")
		awaitNames(t, members)
		forced := leaderOf(t, members)
		putUncommitted(t, forced)
		for _, m := range members {
			require.NoError(t, m.stop())
		}
		cfg := *forced.cfg
		cfg.ForceNewCluster = true
		cfg.logFS = failsOnceExists{marker: filepath.Join(cfg.DataDir, "member", "forcing")}
		_, err := Open(&cfg, discarding())
		require.ErrorIs(t, err, errInjected)

		_, err = Open(forced.cfg, discarding())
		require.ErrorContains(t, err, "--force-new-cluster was interrupted")
		for _, forced.cfg.ForceNewCluster = range []bool{true, false} {
			forced.start(hosttest.Listen(t, forced.address))
			require.Greater(t, put(t, []*member3{forced}, "b"), last+restore.DefaultBump)
			require.NoError(t, forced.stop())
		}
	})
}

var errInjected = errors.New("injected")

// failsOnceExists is a file system whose writes fail while a file exists.
type failsOnceExists struct {
	vfs.OS
	marker string
}

func (f failsOnceExists) Open(name string) (vfs.File, error) {
	file, err := f.OS.Open(name)
	return markedFile{file, f.marker}, err
}

type markedFile struct {
	vfs.File
	marker string
}

func (f markedFile) WriteAt(data []byte, offset int64) (int, error) {
	if vfs.Exists(f.marker) {
		return 0, errInjected
	}
	return f.File.WriteAt(data, offset)
}
