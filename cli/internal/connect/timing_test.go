package connect

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

func TestWaitsFollowTheFastestRecentRead(t *testing.T) {
	var c Client
	require.Equal(t, time.Second, c.Wait(timing.T))
	c.trips.observe(&pb.RangeRequest{RangeEnd: []byte{0}}, time.Minute)
	require.Equal(t, time.Second, c.Wait(timing.T), "a list is slow for other reasons")
	c.trips.observe(&pb.RangeRequest{}, 2*time.Second)
	c.trips.observe(&pb.RangeRequest{Serializable: true}, time.Millisecond)
	require.Equal(t, 10*time.Second, c.Wait(timing.T))
	c.trips.observe(&pb.RangeRequest{}, time.Millisecond)
	for range tripsMax {
		require.Equal(t, time.Second, c.Wait(timing.T))
		c.trips.observe(&pb.RangeRequest{}, time.Second)
	}
	require.Equal(t, 5*time.Second, c.Wait(timing.T))
}
