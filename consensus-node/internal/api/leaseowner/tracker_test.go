package leaseowner

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/liveness"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

// A re-elected leader does not know what another leader confirmed in between, so it counts from
// the start of its new term, whichever caller reaches the tracker first.
func TestARegainedLeadershipStartsAgain(t *testing.T) {
	var now time.Duration
	l := newTracker(func() time.Duration { return now }, timing.Model{})
	instance := &feedv1.Instance{Name: "a", Incarnation: 1}
	view := &feedv1.View{Epoch: 1, Instances: []*feedv1.Instance{instance}}
	departs := func(term uint64) (departs bool) {
		l.at(term, func(detector *liveness.Detector, now time.Duration) { departs = detector.Decide(now, view) != nil })
		return departs
	}
	l.at(1, func(detector *liveness.Detector, now time.Duration) { detector.Heartbeat(now, instance, false) })
	now += 10 * liveness.Removal
	require.False(t, departs(3), "another leader may just have confirmed it")
	now += liveness.Removal
	require.False(t, departs(3))
	require.False(t, departs(1), "asked with an outdated leadership nothing is decided")
	now += 2 * liveness.Margin
	require.True(t, departs(3))
	require.False(t, departs(0))
}

// A removal whose proposal ended without an outcome stands, although the instance speaks again, until its fate is known; and whatever
// that is, it holds up nobody after that.
func TestAnOpenRemovalStandsUntilItsFateIsKnown(t *testing.T) {
	refused := func(err error) propose.Outcome {
		return propose.Outcome{Err: err, NotProposed: true}
	}
	outcome := func(err error) propose.Outcome { return propose.Outcome{Err: err} }
	instance := &feedv1.Instance{Name: "a", Incarnation: 1}
	view := &feedv1.View{Epoch: 4, Instances: []*feedv1.Instance{instance}}
	for name, settle := range map[string]func(t *testing.T, l *tracker){
		"the proposal after it is applied": func(t *testing.T, l *tracker) {
			t.Helper()
			require.NoError(t, l.ended(1, l.due(1, view), outcome(nil)))
		},
		"the proposal after it comes too late": func(t *testing.T, l *tracker) {
			t.Helper()
			require.NoError(t, l.ended(1, l.due(1, view), outcome(lease.ErrEpoch)))
		},
		"it is seen to have been applied": func(t *testing.T, l *tracker) {
			t.Helper()
			require.Nil(t, l.due(1, &feedv1.View{Epoch: 5}).GetDeparted())
		},
		"another term begins": func(t *testing.T, l *tracker) {
			t.Helper()
			require.Nil(t, l.due(2, view))
		},
	} {
		t.Run(name, func(t *testing.T) {
			var now time.Duration
			l := newTracker(func() time.Duration { return now }, timing.Model{})
			require.Nil(t, l.due(1, view))
			now = liveness.Removal + 2*liveness.Margin
			removal := l.due(1, view)
			require.Len(t, removal.GetDeparted(), 1)
			heartbeat := func(term uint64) {
				l.at(term, func(detector *liveness.Detector, now time.Duration) { detector.Heartbeat(now, instance, false) })
			}
			require.NoError(t, l.ended(1, removal, refused(rpctypes.ErrGRPCRequestTooManyRequests)), "it never happens")
			heartbeat(1)
			require.Nil(t, l.due(1, view), "the removal is reconsidered")

			now *= 2
			removal = l.due(1, view)
			require.ErrorIs(t, l.ended(1, removal, outcome(rpctypes.ErrGRPCTimeout)), errOutcomeUnknown)
			heartbeat(1)
			l.at(0, func(*liveness.Detector, time.Duration) {}) // a late call from before leadership was observed
			heartbeat(1)
			require.Same(t, removal, l.due(1, view))
			require.ErrorIs(t, l.ended(1, removal, refused(rpctypes.ErrGRPCRequestTooManyRequests)), errOutcomeUnknown, "the first may still happen")
			settle(t, l)
			heartbeat(2)
			require.Nil(t, l.due(2, view))
		})
	}
}

// The keys of many leases that expire together are deleted by several entries, so that writes come in between; so are many without keys.
func TestExpiriesAreCutByTheirKeys(t *testing.T) {
	on := map[int64]int{1: 600, 2: 424, 3: 1, 5: 5000, 6: 1}
	keys := func(id int64, most int) int { return min(on[id], most) }
	require.Equal(t, [][]int64{{1, 2}, {3, 4}, {5}, {6, 7, 8}}, splitExpiries([]int64{1, 2, 3, 4, 5, 6, 7, 8}, keys))
	require.Equal(t, [][]int64{{4, 7}}, splitExpiries([]int64{4, 7}, keys))
	var sizes []int
	for _, piece := range splitExpiries(make([]int64, 2500), keys) {
		sizes = append(sizes, len(piece))
	}
	require.Equal(t, []int{1024, 1024, 452}, sizes)
}

// A revoke must not follow a change of the membership in the log, whether that is in flight or its outcome is unknown.
func TestTheMembershipIsNotSteadyWhileAChangeMayBeApplied(t *testing.T) {
	var now time.Duration
	l := newTracker(func() time.Duration { return now }, timing.Model{})
	steady := func(term uint64) bool { return l.whileSteady(term, func() bool { return true }) }
	view := &feedv1.View{Epoch: 4, Instances: []*feedv1.Instance{{Name: "a", Incarnation: 1}}}
	require.Nil(t, l.due(1, view))
	require.True(t, steady(1))

	now = liveness.Removal + 2*liveness.Margin
	removal := l.due(1, view)
	require.False(t, steady(1), "the change is in flight")
	require.Error(t, l.ended(1, removal, propose.Outcome{Err: rpctypes.ErrGRPCTimeout}))
	require.False(t, steady(1), "its outcome is unknown")
	require.True(t, steady(2), "a later term settles it")
	require.NoError(t, l.ended(1, l.due(1, view), propose.Outcome{}))
	require.True(t, steady(1))
}
