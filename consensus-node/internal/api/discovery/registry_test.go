package discovery

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

// What a service says after its stream has ended does not bring it back.
func TestALateAnnouncementDoesNotStay(t *testing.T) {
	r := NewRegistry()
	id := r.add(&consensusv1.Announcement{Name: "hub", Run: 1})
	r.set(id, &consensusv1.Announcement{Name: "hub", Run: 1, Draining: true})
	require.True(t, r.list()[0].GetDraining())
	r.remove(id)
	r.set(id, &consensusv1.Announcement{Name: "hub", Run: 1})
	require.Empty(t, r.list())
}

// Of a service that is joined twice the latest start counts, until that one goes.
func TestTheLatestStartCounts(t *testing.T) {
	r := NewRegistry()
	old := r.add(&consensusv1.Announcement{Name: "hub", Run: 1})
	again := r.add(&consensusv1.Announcement{Name: "hub", Run: 2})
	require.Len(t, r.list(), 1)
	require.EqualValues(t, 2, r.list()[0].GetRun())
	r.remove(again)
	require.EqualValues(t, 1, r.list()[0].GetRun())
	changed := r.watch()
	r.remove(old)
	<-changed
	require.Empty(t, r.list())
}

// A lease-service is disconnected once the last stream of that start of its process has ended.
func TestDisconnected(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r, instance := NewRegistry(), &feedv1.Instance{Name: "s1", Incarnation: 1}
		join := func(kind consensusv1.ServiceKind, run uint64) uint64 {
			return r.add(&consensusv1.Announcement{Kind: kind, Name: "s1", Run: run})
		}
		const lease = consensusv1.ServiceKind_SERVICE_KIND_LEASE_SERVICE
		r.remove(join(consensusv1.ServiceKind_SERVICE_KIND_PROXY, 1))
		r.remove(join(lease, 2))
		_, ok := r.Disconnected(instance)
		require.False(t, ok, "it has never joined")

		old, again := join(lease, 1), join(lease, 1)
		r.remove(old)
		_, ok = r.Disconnected(instance)
		require.False(t, ok, "it has another stream")

		time.Sleep(time.Second)
		r.remove(again)
		time.Sleep(time.Second)
		ago, ok := r.Disconnected(instance)
		require.True(t, ok)
		require.Equal(t, time.Second, ago)
	})
}

func TestHeartbeatsDoNotChangeTheTopology(t *testing.T) {
	r := NewRegistry()
	id := r.add(&consensusv1.Announcement{Name: "hub"})
	changed := r.watch()
	r.set(id, &consensusv1.Announcement{Name: "hub", Health: &consensusv1.ServiceHealth{Lag: 5}})
	require.Equal(t, changed, r.watch())
	require.Nil(t, r.list()[0].GetHealth())
	require.EqualValues(t, 5, r.Registrations()[0].GetAnnouncement().GetHealth().GetLag())
}

func TestAConfirmationRenewsTheAnnouncement(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r := NewRegistry()
		id := r.add(&consensusv1.Announcement{Name: "hub", Health: &consensusv1.ServiceHealth{Lag: 5}})
		time.Sleep(time.Minute)
		r.set(id, &consensusv1.Announcement{Unchanged: true})
		require.Zero(t, r.Registrations()[0].GetAgeMs())
		require.EqualValues(t, 5, r.Registrations()[0].GetAnnouncement().GetHealth().GetLag())
		require.Equal(t, "hub", r.list()[0].GetName())
	})
}

func TestEndedStreamsAreKeptWithinLimits(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r := NewRegistry()
		id := r.add(&consensusv1.Announcement{Name: "hub"})
		time.Sleep(time.Hour)
		r.remove(id)
		time.Sleep(endedRetention)
		require.Empty(t, r.list())
		require.True(t, r.Registrations()[0].GetEnded())
		time.Sleep(time.Second)
		require.Empty(t, r.Registrations())

		for run := range uint64(endedMax + 1) {
			r.remove(r.add(&consensusv1.Announcement{Name: "hub", Run: run}))
		}
		require.Len(t, r.Registrations(), endedMax)
	})
}

func TestAnUnchangedTopologyIsNotSentAgain(t *testing.T) {
	topology := &consensusv1.Topology{ClusterId: 9}
	require.EqualValues(t, 9, message(topology, false).GetClusterId())
	require.True(t, message(topology, true).GetUnchanged())
}
