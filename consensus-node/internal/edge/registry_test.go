package edge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

func TestHeartbeatsDoNotChangeTheTopology(t *testing.T) {
	r := NewRegistry()
	id := r.add(&consensusv1.Announcement{Name: "hub"})
	changed := r.watch()
	r.set(id, &consensusv1.Announcement{Name: "hub", Health: &consensusv1.ServiceHealth{Lag: 5}})
	require.Equal(t, changed, r.watch())
	require.Nil(t, r.list()[0].GetHealth())
	require.EqualValues(t, 5, r.registrations()[0].GetAnnouncement().GetHealth().GetLag())
}

func TestEndedStreamsAreKeptWithinLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRegistry()
		id := r.add(&consensusv1.Announcement{Name: "hub"})
		time.Sleep(time.Hour)
		r.remove(id)
		time.Sleep(endedKeep)
		require.Empty(t, r.list())
		require.True(t, r.registrations()[0].GetEnded())
		time.Sleep(time.Second)
		require.Empty(t, r.registrations())

		for run := range uint64(endedMax + 1) {
			r.remove(r.add(&consensusv1.Announcement{Name: "hub", Run: run}))
		}
		require.Len(t, r.registrations(), endedMax)
	})
}
