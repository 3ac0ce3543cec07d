package automember

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestRolledBackFollower(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		before := all.whole()
		all = all.followerLast()
		c := all[2]
		image := all[2:].stopAll().diskImages()
		c.start(all)
		all[0].put("later", "value")
		all.whole()
		require.Len(t, c.keys(), 2)
		all[2:].stopAll().useDisks(image)

		for range 2 {
			c.start(all, auto+"=false").exits(2, "was rolled back", "add it again")
		}
		require.Empty(t, c.setAside())
		c.start(all)
		require.NotEqual(t, before[c.name], all.whole()[c.name])
		require.Len(t, c.setAside(), 1)
	})
}

// fork leaves the stopped members in two histories with equal terms. The first two have the given number of keys
// that the third lacks, and it has ten that they lack.
func fork(all members, keys int) {
	all.found().whole()
	images := all.stopAll()[:2].diskImages()
	all.start(all).ready()
	for i := range 10 {
		all[2].put(fmt.Sprint("lost", i), "value")
	}
	all[2].keys()
	all.stopAll()[:2].useDisks(images).start(all).ready()
	for i := range keys {
		all[0].put(fmt.Sprint("new", i), "value")
	}
}

func TestMemberThatDiffersFromTheMajority(t *testing.T) {
	for name, keys := range map[string]int{"it is ahead": 0, "it is behind": 30} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutFlag(t, func(t *testing.T, automatic bool, newCluster func(...string) members) {
				all := newCluster("a", "b", "c")
				fork(all, keys)
				want, c := all[0].keys(), all[2].start(all)
				if automatic {
					c.await("moved aside")
					all.whole()
					require.Equal(t, want, c.keys())
					output, _ := harness.Holdfast(t, "status", "--endpoints", c.client)
					require.Contains(t, output, "set-aside-", "a warning names the data")
				} else {
					c.exits(2, "differs from that of the majority", "add it again")
				}
				kept, err := os.ReadFile(append(c.setAside(), c.database())[0])
				require.NoError(t, err)
				require.Contains(t, string(kept), "lost9")
				for _, m := range all[:2] {
					require.Equal(t, want, m.keys())
					m.put("key", "still writable")
				}
			})
		})
	}
}

// etcd's periodic check sees the same difference before the member exits. Its alarm would stop the majority for good.
func TestTheCorruptionCheckLeavesARejectedMemberAlone(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c")
		fork(all, 0)
		for _, m := range all[:2].stopAll() {
			m.start(all, "--corrupt-check-time=2ms")
		}
		all[:2].ready()
		all[2].start(all, auto+"=false").exits(2, "differs from that of the majority")
		for _, m := range all[:2] {
			m.put("key", "still writable")
		}
	})
}

// A member that keeps running through a rollback is only ahead at first, so the new leader is connected to it.
func TestTheCorruptionCheckLeavesARunningReplicaAlone(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c", "replica")
		voters, replica := all[:3].found(), all[3]
		replica.start(voters, "--replica").await("ready to serve")
		images := voters.stopAll().diskImages()
		voters.start(voters).ready()
		for i := range 10 {
			voters[0].put(fmt.Sprint("lost", i), "value")
		}
		replica.keys()
		for _, m := range voters.stopAll().useDisks(images) {
			m.start(voters, "--corrupt-check-time=20ms")
		}
		replica.await("moved aside")
		voters[0].put("key", "still writable")
	})
}

// etcd's check at the start sees a difference too, but not which side has the majority or acknowledged writes.
func TestTheInitialCheckLeavesDivergedMembersToTheRunningHash(t *testing.T) {
	t.Parallel()
	const check = "--feature-gates=InitialCorruptCheck=true"
	for name, keys := range map[string]int{"it starts first": 3, "it starts last": 30} { // only a member that is behind can compare
		sim.Run(t, name, func(t *testing.T) {
			all := newMembers(t, "a", "b", "c")
			fork(all, keys)
			want, c := all[0].keys(), all[2]
			if name == "it starts first" {
				all[:2].stopAll()
				c.start(all, check).await("initial corruption check found no difference")
				all[0].start(all, check)
				all[1].start(all, check)
			} else {
				c.start(all, check)
			}
			c.await("moved aside")
			all.whole()
			require.Equal(t, want, c.keys())
		})
	}
}

func TestMembersThatDifferWithoutAMajority(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c")
		fork(all, 3)
		a, b, c := all[0], all[1], all[2]
		want := a.keys()
		b.stop(syscall.SIGTERM)
		c.start(all).await("starting holdfast")
		for _, m := range (members{a, c}) {
			m.answers("/health", http.StatusServiceUnavailable, "ALARM CORRUPT")
			m.answers("/metrics", http.StatusOK, "\nholdfast_members_diverged 1")
			require.EventuallyWithT(t, func(collect *assert.CollectT) {
				list, err := pb.NewMaintenanceClient(m.conn()).Alarm(bounded(t), &pb.AlarmRequest{})
				require.NoError(collect, err)
				require.Contains(collect, fmt.Sprint(list.GetAlarms()), "CORRUPT")
			}, timeout, poll)
			kv := pb.NewKVClient(m.conn())
			_, err := kv.Range(bounded(t), &pb.RangeRequest{Key: []byte("key"), Serializable: true})
			require.ErrorIs(t, err, rpctypes.ErrGRPCCorrupt)
			_, err = kv.Put(bounded(t), &pb.PutRequest{Key: []byte("key")})
			require.Error(t, err)
			require.Empty(t, m.setAside())
		}
		output, code := harness.Holdfast(t, "status", "--endpoints", a.client)
		require.Equal(t, 1, code)
		require.Contains(t, output, "data differs")

		b.start(all) // decides
		c.await("moved aside")
		all.whole()
		require.Equal(t, want, c.keys())
		a.answers("/health", http.StatusOK)
	})
}

func TestMemberRestoredFromAnotherSnapshot(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		source, files := newMembers(t, "source").found()[0], t.TempDir()
		for _, file := range []string{"older", "newer"} {
			source.put(file, "value")
			source.save(filepath.Join(files, file))
		}
		all := newMembers(t, "a", "b", "c")
		for i, file := range []string{"newer", "newer", "older"} {
			m := all[i]
			m.restore(filepath.Join(files, file), all)
		}
		all.start(all)[2].await("moved aside")
		all.whole()
		require.Equal(t, []string{"key", "newer", "older"}, all[2].keys())
	})
}
