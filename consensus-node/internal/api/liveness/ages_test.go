package liveness_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/liveness"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// viewOf returns a view with a number of instances, from which one departed for each element of released.
func viewOf(epoch uint64, instances int, released ...bool) *feedv1.View {
	view := &feedv1.View{Epoch: epoch, Instances: make([]*feedv1.Instance, instances)}
	for _, r := range released {
		view.Departed = append(view.Departed, &feedv1.Departed{Released: r})
	}
	return view
}

func TestAges(t *testing.T) {
	var ages liveness.Ages
	view := viewOf(3, 2)
	ages.Observe(10*time.Second, 20, view, true)
	ages.Observe(15*time.Second, 25, view, true)
	ages.Observe(16*time.Second, 22, view, true) // a caller that read the state earlier
	now := 17 * time.Second
	require.Equal(t, 7*time.Second, ages.Age(now, 4, false), "applied before the node started")
	require.Equal(t, 5*time.Second, ages.Age(now, 4, true), "its view may have been new")
	require.Equal(t, 2*time.Second, ages.Age(now, 21, false))
	require.Equal(t, 2*time.Second, ages.Age(now, 25, true))
}

func TestAgesAreNeverOverstated(t *testing.T) {
	var ages liveness.Ages
	const step, last = 30 * time.Millisecond, 20_000 // samples are merged, and the oldest dropped
	for sequence := uint64(1); sequence <= last; sequence++ {
		ages.Observe(time.Duration(sequence)*step, sequence, viewOf(1, 1), true)
	}
	for sequence := uint64(1); sequence <= last; sequence++ {
		age, actual := ages.Age(last*step, sequence, false), time.Duration(last-sequence)*step
		require.LessOrEqual(t, age, actual)
		require.GreaterOrEqual(t, age, min(actual-step, 3*time.Minute))
	}
}

func TestAgesSettled(t *testing.T) {
	for name, test := range map[string]struct {
		before int
		next   *feedv1.View
		want   time.Duration
	}{
		"join":               {2, viewOf(4, 3), liveness.Removal},
		"join an empty view": {0, viewOf(4, 1), 0},
		"leave":              {2, viewOf(4, 1, true), 0},
		"replaced":           {1, viewOf(4, 1, false), liveness.Removal},
		"missed a view":      {2, viewOf(5, 1, true), liveness.Removal},
	} {
		var ages liveness.Ages
		ages.Observe(time.Second, 20, viewOf(3, test.before), true)
		ages.Observe(time.Minute, 30, test.next, true)
		require.Equal(t, test.want, ages.SettledIn(time.Minute), name)
		require.Equal(t, -test.want, ages.Age(time.Minute, 30, true), name)
	}
}

func TestAgesSkipsOutages(t *testing.T) {
	var ages liveness.Ages
	ages.Observe(10*time.Second, 20, viewOf(3, 1), true)
	ages.Observe(11*time.Second, 20, viewOf(3, 1), false)
	ages.Observe(12*time.Second, 20, viewOf(3, 1), true)
	require.Equal(t, 3*time.Second, ages.Age(13*time.Second, 20, false), "an election counts")
	ages.Observe(13*time.Second, 21, viewOf(4, 0, true), true)
	require.Equal(t, 3*time.Second, ages.Age(time.Minute, 20, false), "no lease-service")
	ages.Observe(time.Minute, 22, viewOf(5, 1), true)
	ages.Observe(61*time.Second, 22, viewOf(5, 1), false)
	ages.Observe(90*time.Second, 22, viewOf(5, 1), true)
	require.Equal(t, 5*time.Second, ages.Age(91*time.Second, 20, false), "no quorum")
}

// The end of an import skips an epoch. With one imported lease, epoch and sequence are then equal again.
func TestAgesWaitsForFormerOwnersOfOneImportedLease(t *testing.T) {
	ages := liveness.Ages{HasLeases: true}
	ages.Observe(0, 4, viewOf(4, 1), true)
	ages.Observe(time.Minute, 5, viewOf(5, 2), true)
	require.Equal(t, liveness.Removal, ages.SettledIn(time.Minute))
}
