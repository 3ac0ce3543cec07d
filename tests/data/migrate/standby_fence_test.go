package migrate

import (
	"context"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const fencedText = "the cluster is fenced"

// renew sends one keepalive, and returns the TTL in its response.
func (s *side) renew(t *testing.T, id int64) (int64, error) {
	t.Helper()
	ctx, cancel := context.WithCancel(s.ctx(t))
	defer cancel()
	stream, err := s.LeaseKeepAlive(ctx)
	if err != nil {
		return 0, err
	}
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the error
	response, err := stream.Recv()
	return response.GetTTL(), err
}

func (s *side) requireRefusesKeepAlive(t *testing.T, id int64, text string) {
	t.Helper()
	began := time.Now()
	_, err := s.renew(t, id)
	require.ErrorContains(t, err, text)
	require.Less(t, time.Since(began), 100*time.Millisecond)
}

// forceNewCluster starts a stopped single member with --force-new-cluster, which its later starts omit.
func (s *side) forceNewCluster(t *testing.T) {
	t.Helper()
	const force = "--force-new-cluster=true"
	s.Restart(t, "s1", force)
	s.Redefine("s1", func(p *runner.Process) {
		p.Args = slices.DeleteFunc(slices.Clone(p.Args), func(arg string) bool { return arg == force })
	})
}

// requireKeepsItsFence makes the calls of "alarm disarm" and of a user's administration, which must all be refused.
func (s *side) requireKeepsItsFence(t *testing.T) {
	t.Helper()
	for _, alarm := range call(t, s, s.Alarm, &pb.AlarmRequest{Alarm: pb.AlarmType_CORRUPT}).GetAlarms() {
		_, err := s.Alarm(s.ctx(t), &pb.AlarmRequest{
			Action: pb.AlarmRequest_DEACTIVATE, MemberID: alarm.GetMemberID(), Alarm: alarm.GetAlarm(),
		})
		require.ErrorContains(t, err, "holdfast migrate abort")
	}
	require.False(t, s.writable(t))
	before := call(t, s, s.AuthStatus, &pb.AuthStatusRequest{}).GetAuthRevision()
	_, err := s.UserDelete(s.ctx(t), &pb.AuthUserDeleteRequest{Name: "app"})
	require.ErrorContains(t, err, fencedText)
	_, err = s.RoleAdd(s.ctx(t), &pb.AuthRoleAddRequest{Name: "late"})
	require.ErrorContains(t, err, fencedText)
	require.Equal(t, before, call(t, s, s.AuthStatus, &pb.AuthStatusRequest{}).GetAuthRevision())
}

// requireEndsAsFenced reads a watch to its end, which must come within 5 T.
func requireEndsAsFenced(t *testing.T, watch pb.Watch_WatchClient) {
	t.Helper()
	began := time.Now()
	var err error
	for err == nil {
		_, err = watch.Recv()
	}
	require.ErrorContains(t, err, fencedText)
	require.Less(t, time.Since(began), 5*time.Second)
}

func TestAFencedPrimaryChangesNothing(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(newSide(t, framework.Split(t, framework.Options{})), member(t))
		old := m.source
		old.addUser(t, "app", "password", "app")
		m.runStandby(t)
		m.standby(t, "promote", "--yes").succeeds(t)
		old.requireKeepsItsFence(t)

		m.start(t, "abort").succeeds(t)
		call(t, old, old.UserDelete, &pb.AuthUserDeleteRequest{Name: "app"})
	})
}

func TestAFencedPrimaryEndsItsWatches(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(newSide(t, framework.Split(t, framework.Options{})), member(t))
		old := m.source
		m.runStandby(t)
		open := old.watch(t, 0)
		m.standby(t, "promote", "--yes").succeeds(t)
		requireEndsAsFenced(t, open)
		requireEndsAsFenced(t, old.watch(t, 0))

		m.start(t, "abort").succeeds(t)
		later := old.watch(t, old.revision(t)+1)
		time.Sleep(10 * time.Second)
		require.Len(t, events(t, later, old.put(t, "key", "", 0)), 1)
	})
}

// The cutover's own watch outlasts those of the clients.
func TestASlowCutoverOfHoldfast(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t), member(t))
		m.source.put(t, "key", "", 0)
		m.runStandby(t)
		promote := m.holdAt(t, afterFence, func(m *migration) *process { return m.standby(t, "promote", "--yes") })
		time.Sleep(8 * time.Second)
		promote.resume <- nil
		promote.succeeds(t)
		m.requireWritable(t, false, true)
	})
}

// holdingImports returns the migration with a target at which the matching steps wait until release is called.
// reached is closed when the first arrives.
func (m *migration) holdingImports(t *testing.T, matches func(*migrationv1.ImportRequest) bool,
) (_ *migration, reached chan struct{}, release func()) {
	t.Helper()
	reached, released := make(chan struct{}), make(chan struct{})
	arrive := sync.OnceFunc(func() { close(reached) })
	to := relay(t, m.target, func(ctx context.Context, p passage) error {
		if p.method == "Import" && p.response == nil && matches(decode(p.request, &migrationv1.ImportRequest{})) {
			arrive()
			select {
			case <-released:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	})
	return m.through(m.source.Endpoints()[0], to), reached, func() { close(released) }
}

func TestTheOldPrimaryReturnsBeforeTheCopyNoticesThePromotion(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t), member(t))
		m.source.put(t, "key", "", 0)
		var slow atomic.Bool
		held, _, _ := m.holdingImports(t, func(r *migrationv1.ImportRequest) bool {
			return slow.Load() && r.GetPart() != nil
		})
		run := held.runStandby(t)
		m.source.Kill(t, "s1", syscall.SIGKILL)
		run.Await(t, "cannot read the source's revision")
		slow.Store(true)
		m.standby(t, "promote", "--force", "--yes").succeeds(t)
		m.source.forceNewCluster(t)
		run.Await(t, "the old primary is fenced")
		m.requireWritable(t, false, true)
	})
}

// "standby run" has exited by the time of the promotion, which must then raise the fence itself.
func TestTheOldPrimaryReturnsDuringAForcedPromotion(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t), member(t))
		m.source.put(t, "key", "", 0)
		run := m.runStandby(t)
		m.source.Kill(t, "s1", syscall.SIGKILL)
		held, reached, release := m.holdingImports(t, func(*migrationv1.ImportRequest) bool { return true })
		promote := held.standby(t, "promote", "--force", "--yes")
		awaitClosed(t, reached)
		m.source.forceNewCluster(t)
		run.fails(t, "keeps its data")
		release()
		require.Contains(t, promote.succeeds(t), "The old primary is fenced")
		m.requireWritable(t, false, true)
	})
}

func TestTheListOfLostWritesFailsUnlessItIsComplete(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t), member(t))
		m.source.put(t, "key", "", 0)
		m.runStandby(t).stop(t)
		startProgram(t, "holdfast", "standby", "promote", "--force", "--yes", m.flags[1]).succeeds(t)
		m.source.put(t, "lost", "first", 0)
		m.standby(t, "lost").isPartial(t, `3 PUT "lost" "first"`, "still accepts writes")
		m.source.compact(t, m.source.put(t, "lost", "second", 0))
		m.standby(t, "promote", "--yes").succeeds(t)
		m.standby(t, "lost").isPartial(t, `4 PUT "lost" "second"`, "compacted at revision 4")
	})
}

// A restore raises the revision, and so does --force-new-cluster if it removes members.
func TestTheLostWritesOfAPrimaryThatRaisedItsRevision(t *testing.T) {
	t.Parallel()
	m := between(member(t), member(t))
	m.source.put(t, "key", "", 0)
	m.runStandby(t).stop(t)
	m.source.put(t, "lost", "value", 0)
	file, peer := m.source.save(t), m.source.PeerURL("s1")
	startProgram(t, "holdfast", "standby", "promote", "--force", "--yes", m.flags[1]).succeeds(t)
	m.source.replaceData(t, func(dir string) {
		startProgram(t, "holdfast", "snapshot", "restore", file, "--data-dir", dir, "--name=s1",
			"--initial-cluster-token=holdfast-tests", "--initial-cluster=s1="+peer,
			"--initial-advertise-peer-urls="+peer, "--bump-revision=1000", "--mark-compacted").succeeds(t)
	})
	m.standby(t, "promote", "--yes").succeeds(t)
	m.standby(t, "lost").fails(t, `3 PUT "lost" "value"`, "after revision 2: 1.", "may be incomplete")
}

func TestAFencedPrimaryPromisesNothing(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(newSide(t, framework.Split(t, framework.Options{})), member(t))
		old := m.source
		const ttl = 12
		m.runStandby(t)
		old.grant(t, 1, ttl)
		old.fill(t, "large/", 200, 10_000)
		old.put(t, "lock", "", 1)
		m.awaitRevision(t)
		m.target.requireRefusesKeepAlive(t, 1, "the cluster is a standby")
		m.standby(t, "promote", "--yes").succeeds(t)
		promoted := time.Now()
		old.requireRefusesKeepAlive(t, 1, fencedText)

		for _, read := range []*pb.RangeRequest{
			{Key: []byte("lock")}, {Key: []byte("lock"), CountOnly: true}, {Key: []byte{0}, RangeEnd: []byte{0}},
		} {
			_, err := old.Range(old.ctx(t), read)
			require.ErrorContains(t, err, fencedText)
			txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: read}}}}
			_, err = old.Txn(old.ctx(t), txn)
			require.ErrorContains(t, err, fencedText)
			_, err = call(t, old, old.RangeStream, read).Recv()
			require.ErrorContains(t, err, fencedText)
			read.Serializable = true
			require.Positive(t, call(t, old, old.Range, read).GetCount())
		}
		_, err := old.Txn(old.ctx(t), &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("lock")}}})
		require.ErrorContains(t, err, fencedText, "the check of a lock's owner")
		history := startProgram(t, "holdfast", "history", "--endpoints", old.Endpoints()[0])
		require.Contains(t, history.succeeds(t), "created lock")

		await(t, "the dead client's lock to end", func() bool { return !m.target.has(t, "lock") })
		require.InDelta(t, ttl+2, time.Since(promoted).Seconds(), 2)
	})
}

// The client has moved to the new primary, and moves back when the promotion is undone.
func TestLeasesRestartWhenAFenceIsLifted(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t), member(t))
		const ttl = 5
		m.runStandby(t)
		m.source.grant(t, 1, ttl)
		m.source.put(t, "lock", "", 1)
		m.standby(t, "promote", "--yes").succeeds(t)
		stop := keepAlive(t, m.target, 1)
		time.Sleep(3 * ttl * time.Second)
		m.start(t, "abort").succeeds(t)
		renewed := stop()
		await(t, "the lease to expire", func() bool { return !m.source.has(t, "lock") })
		require.InDelta(t, ttl+2, time.Since(renewed).Seconds(), 2)
	})
}

// etcd acknowledges keepalives behind the fence.
func TestStandbyRelaysTheLeasesOfEtcd(t *testing.T) {
	t.Parallel()
	old := startEtcd(t, framework.Options{})
	m := between(old, member(t))
	m.runStandby(t)
	const ttl = 6
	old.grant(t, 1, ttl)
	stop := keepAlive(t, old, 1)
	old.grant(t, 2, ttl)
	old.put(t, "held", "", 1)
	old.put(t, "abandoned", "", 2)
	m.awaitRevision(t)
	startProgram(t, "holdfast", "standby", "promote", "--force", "--yes", m.flags[1]).succeeds(t)
	await(t, "the abandoned lease to expire", func() bool { return !m.target.has(t, "abandoned") })
	renewed := stop()
	await(t, "the other lease to expire", func() bool { return !m.target.has(t, "held") })
	require.GreaterOrEqual(t, time.Since(renewed), ttl*time.Second)
}

func TestAFormerStandbyReturnsAsANewCluster(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		first := between(member(t), member(t))
		first.source.put(t, "key", "", 0)
		first.runStandby(t).stop(t)
		first.standby(t, "promote", "--yes").succeeds(t)
		first.source.replaceData(t, nil)

		m := between(first.target, first.source)
		m.runStandby(t).stop(t)
		m.source.put(t, "lost", "value", 0)
		m.source.Kill(t, "s1", syscall.SIGKILL)
		m.standby(t, "promote", "--force", "--yes").succeeds(t)
		run := m.standby(t, "run")
		m.source.forceNewCluster(t)
		run.Await(t, "the old primary is fenced")
		m.requireWritable(t, false, true)
		require.Contains(t, m.standby(t, "lost").succeeds(t), `3 PUT "lost" "value"`)
		m.target.compact(t, m.target.put(t, "new", "", 0))
		m.standby(t, "lost").fails(t, `3 PUT "lost" "value"`, "may be incomplete")
	})
}

func TestASiteThatIsEmptiedDuringTheCheckIsNotFenced(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		d := newDrill(t)
		d.runStandby(t).stop(t)
		d.standby(t, "promote", "--yes").succeeds(t)
		var reads atomic.Int32 // the standby's alarms are read before and after the old primary is identified
		d.at.Store(new(func(p passage) bool { return calling("Alarm")(p) && reads.Add(1) == 2 }))
		again := d.standby(t, "promote", "--yes")
		awaitClosed(t, d.reached)
		d.source.replaceData(t, nil)
		close(d.resume)
		again.fails(t, "it was not fenced")
		require.True(t, d.source.writable(t))
	})
}

func TestAFailedPlannedPromotionDoesNotAdviseForce(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t), member(t))
		m.source.put(t, "key", "", 0)
		m.runStandby(t)
		promote := func(m *migration) *process { return m.standby(t, "promote", "--yes") }

		interrupted := m.holdAt(t, comparison, promote)
		require.NoError(t, interrupted.Signal(syscall.SIGTERM))
		interrupted.fails(t, "interrupted")
		unconfirmed := m.standby(t, "promote")
		unconfirmed.fails(t, "--yes")
		m.requireWritable(t, true, false)

		overtaken := m.holdAt(t, comparison, promote)
		colleague := m.holdAt(t, comparison, promote)
		overtaken.Await(t, "another promotion has taken over")
		colleague.resume <- nil
		colleague.succeeds(t)
		require.Contains(t, overtaken.succeeds(t), "already promoted")
		require.NotContains(t, interrupted.Output()+unconfirmed.Output()+overtaken.Output(), "--force")
		m.requireWritable(t, false, true)
	})
}

// The commands of the latest release read a fenced primary, and pass on its keepalives.
func TestReleasedStandbyCommandsPromoteANewerSite(t *testing.T) {
	t.Parallel()
	m := between(member(t), member(t))
	m.source.grant(t, 1, 600)
	m.source.put(t, "leased", "", 1)
	start := func(args ...string) *process {
		args = slices.Concat([]string{"standby"}, args, m.flags, []string{"--temp-dir", t.TempDir()})
		return &process{launch.Start(t, exec.Command(framework.Released(t, "holdfast"), args...), timeout)}
	}
	run := start("run")
	run.Await(t, "following the source")
	start("promote", "--yes").succeeds(t)
	run.Await(t, "the old primary is fenced")
	start("lost").succeeds(t)
	m.requireEqual(t)
}
