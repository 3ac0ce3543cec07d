package automember

import (
	"errors"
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

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const stateExisting = "--initial-cluster-state=existing"

// addMember runs "member add" for added at m, and returns the new ID.
func (m *member) addMember(added *member, learner bool) (id uint64) {
	cluster := pb.NewClusterClient(m.conn())
	require.EventuallyWithT(m.t, func(c *assert.CollectT) { // refused until the members have been connected for a while
		response, err := cluster.MemberAdd(bounded(m.t), &pb.MemberAddRequest{PeerURLs: []string{added.peer}, IsLearner: learner})
		require.NoError(c, err)
		id = response.GetMember().GetID()
	}, timeout, poll)
	return id
}

// removeMember repeats "member remove" at m until the cluster accepts it.
func (m *member) removeMember(id uint64) {
	cluster := pb.NewClusterClient(m.conn())
	require.EventuallyWithT(m.t, func(c *assert.CollectT) {
		_, err := cluster.MemberRemove(bounded(m.t), &pb.MemberRemoveRequest{ID: id})
		require.NoError(c, err)
	}, timeout, poll)
}

// promote repeats "member promote" at m until the leader finds that the learner has caught up.
func (m *member) promote(id uint64) {
	cluster := pb.NewClusterClient(m.conn())
	var err error
	require.Eventually(m.t, func() bool {
		_, err = cluster.MemberPromote(bounded(m.t), &pb.MemberPromoteRequest{ID: id})
		return !errors.Is(err, rpctypes.ErrGRPCLearnerNotReady)
	}, timeout, poll)
	require.NoError(m.t, err)
}

func TestOperatorAddsVoters(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c")
		a, b, c := all[0], all[1], all[2]
		all[:1].found()
		id := a.addMember(b, false) // the cluster has no quorum until b starts
		b.start(all[:2], stateExisting)
		require.Equal(t, id, all[:2].whole()["b"])

		id = a.addMember(c, false)
		c.start(all)
		require.Equal(t, id, all.whole()["c"])

		all[2:].wipe()
		c.start(all, stateExisting)
		require.NotEqual(t, id, all.whole()["c"], "a member that has run never gets its ID again")
	})
}

func TestOperatorPromotesALearner(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b")
		a, b := all[0], all[1]
		all[:1].found()
		id := a.addMember(b, true)
		for range 2 {
			b.stop(syscall.SIGTERM).start(all, stateExisting).await("ready to serve client requests")
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				code, body := framework.Get(t, b.client+"/readyz?exclude=non_learner")
				require.Equal(c, http.StatusOK, code, body)
			}, timeout, poll)
		}
		a.promote(id)
		require.Equal(t, id, all.whole()["b"])
		require.NotContains(t, a.output(), "member list changed automatically")
	})
}

// A successor that joined by itself would be promoted, and change the size of the quorum.
func TestAnOperatorsLearnerWithoutItsDataDoesNotBecomeAVoter(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b")
		a, b := all[:1].found()[0], all[1]
		a.addMember(b, true)
		b.start(all, stateExisting).await("ready to serve client requests")
		b.stop(syscall.SIGTERM).changeValue().start(all, stateExisting).exits(2, "damaged", "add it again")
		require.Empty(t, b.setAside())
		all[1:].wipe()
		b.start(all, stateExisting).waits("is a learner that an operator added")
		require.NotContains(t, a.output(), "member list changed automatically")

		b.stop(syscall.SIGTERM).start(all, "--replica").await("ready to serve client requests")
	})
}

func TestARemovedLearnerRejoinsByItselfOnlyIfItWasPromoted(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b")
		a, b := all[:1].found()[0], all[1]
		id := a.addMember(b, true)
		b.start(all, stateExisting).await("ready to serve client requests")
		a.removeMember(id)
		b.exits(3, "was removed", `"member add --learner" before`)
		b.start(all, stateExisting).exits(3, "was removed", `"member add --learner" before`)
		require.NotContains(t, a.output(), "member list changed automatically")

		all[1:].wipe()
		id = a.addMember(b, true)
		b.start(all, stateExisting).await("ready to serve client requests")
		a.promote(id)
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			ticket, err := os.ReadFile(filepath.Join(b.dir, "member", "ticket"))
			require.NoError(c, err)
			require.NotContains(c, string(ticket), "learner")
		}, timeout, poll)
		a.removeMember(id)
		b.exits(3, "was removed")
		b.start(all, stateExisting)
		require.NotEqual(t, id, all.whole()["b"])
	})
}

func TestARemovedLearnerWithoutARecordOfItsRoleDoesNotBecomeAVoter(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b")
		a, b := all[:1].found()[0], all[1]
		id := a.addMember(b, true)
		b.start(all, stateExisting, auto+"=false").await("ready to serve client requests")
		a.removeMember(id)
		b.exits(3, "was removed")
		b.start(all, stateExisting).exits(3, "was removed", `"member add --learner" before`)

		a.stop(syscall.SIGTERM).start(all[:1]).await("ready to serve client requests")
		all[1:].wipe()
		b.start(all, stateExisting).waits("is a learner that an operator added")
		require.NotContains(t, a.output(), "member list changed automatically")

		// Once the name has been a voter's, it is replaced like any other.
		id = a.addMember(b, false)
		require.Equal(t, id, all.whole()["b"])
		a.removeMember(id)
		all[1:].wipe()
		b.start(all, stateExisting)
		require.NotEqual(t, id, all.whole()["b"])
	})
}

func TestAPromotedLearnerThatIsRolledBackReplacesItself(t *testing.T) {
	t.Parallel()
	for name, removed := range map[string]bool{"listed": false, "removed": true} {
		sim.Run(t, name, func(t *testing.T) {
			all := newMembers(t, "a", "b", "c")
			a, c := all[:2].found()[0], all[2]
			id := a.addMember(c, true)
			c.start(all, stateExisting).await("ready to serve client requests")
			image := all[2:].stopAll().diskImages()
			c.start(all, stateExisting).await("ready to serve client requests")
			a.promote(id)
			a.put("later", "value")
			require.Len(t, c.keys(), 2)
			all[2:].stopAll().useDisks(image)
			if removed {
				a.removeMember(id)
			}
			c.start(all, stateExisting).await("old data was moved aside")
			require.NotEqual(t, id, all.whole()["c"])
		})
	}
}

func TestAnOperatorsLearnerDoesNotJoinAForcedClusterAsAVoter(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b")
		a, b := all[:1].found()[0], all[1]
		a.addMember(b, true)
		b.start(all, stateExisting).await("ready to serve client requests")
		all.stopAll()
		a.start(all[:1], "--force-new-cluster").await("ready to serve client requests")
		for range 2 {
			b.start(all, stateExisting).exits(3, "was removed")
		}
		require.Empty(t, b.setAside())
	})
}

func TestARestoredClusterKnowsTheRolesOfLearners(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "listed", "removed", "voter")
		a, listed, removed, voter := all[:1].found()[0], all[1], all[2], all[3]
		id := a.addMember(removed, true)
		removed.start(members{a, removed}, stateExisting).await("ready to serve client requests")
		removed.stop(syscall.SIGTERM)
		a.removeMember(id)
		voter.start(members{a, voter}, stateExisting)
		members{a, voter}.whole()
		a.addMember(listed, true)
		listed.start(members{a, listed, voter}, stateExisting).await("ready to serve client requests")

		for range 2 { // the second snapshot is one of a restored cluster
			snapshot := filepath.Join(t.TempDir(), "saved.db")
			a.put("key", "value")
			a.save(snapshot)
			all.wipe()
			a.restore(snapshot, all[:1])
			a.start(all[:1]).await("ready to serve client requests")
			for _, m := range all[1:] {
				m.start(members{a, m}, stateExisting)
			}
			listed.waits("is a learner that an operator added")
			removed.waits("is a learner that an operator added")
			members{a, voter}.whole()
		}
	})
}

func TestOperatorRecoversFromADisaster(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b").found()
		a, b := all[0], all[1]
		snapshot := filepath.Join(t.TempDir(), "saved.db")
		a.save(snapshot)
		for _, m := range all.wipe() {
			m.restore(snapshot, all)
		}
		all.start(all).whole()

		all[1:].wipe()
		a.stop(syscall.SIGKILL).start(all, "--force-new-cluster", "--election-timeout=500").await("ready to serve client requests")
		id := a.addMember(b, false)
		b.start(all, stateExisting)
		require.Equal(t, id, all.whole()["b"])
	})
}

func TestOperatorAddsToAClusterOfTheRelease(t *testing.T) {
	t.Parallel()
	all := newMembers(t, "a", "b")
	a, b := all[0], all[1]
	a.program, a.flags = framework.Released(t, "holdfast"), nil
	a.start(all[:1]).put("key", "value")
	id := a.addMember(b, false)
	b.start(all, stateExisting)
	b.await("ready to serve client requests")
	require.Contains(t, b.output(), fmt.Sprintf(`"member_id":"%x"`, id))
	a.put("key", "needs both members")
}

// Every release that may join accepts a second learner, so the leader need not have heard from each member.
func TestAJoinDoesNotWaitForAnAbsentLearner(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "absent")
		voters := all[:2]
		a := all[:1].found()[0]
		absent := all[2]
		id := a.addMember(absent, true)
		absent.start(members{a, absent}, stateExisting).await("ready to serve client requests")
		absent.stop(syscall.SIGTERM)
		a.stop(syscall.SIGTERM).start(all[:1], "--max-learners=2").await("ready to serve client requests")
		voters[1].start(voters, stateExisting).await("ready to serve client requests")
		a.removeMember(id)
		require.Len(t, voters.whole(), 2)
	})
}
