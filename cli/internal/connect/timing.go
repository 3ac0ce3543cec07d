package connect

import (
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// tripsMax is the number of recent round trips of which the fastest counts, so that load does not pass for distance.
const tripsMax = 8

// roundTrips measures the way from a command to a quorum and back. A cluster's settings would not do: etcd does not
// report them, and they say nothing about where the command runs. It is safe for concurrent use.
type roundTrips struct {
	mu     sync.Mutex
	recent []time.Duration
}

// observe records the duration of a successful call, if it needed a quorum and little else.
func (r *roundTrips) observe(request any, took time.Duration) {
	switch request := request.(type) {
	case *migrationv1.ImportStatusRequest:
	case *pb.RangeRequest:
		if request.GetSerializable() || len(request.GetRangeEnd()) > 0 {
			return
		}
	default:
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recent = append(r.recent[max(0, len(r.recent)+1-tripsMax):], took)
}

func (r *roundTrips) model() timing.Model {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.recent) == 0 {
		return timing.Model{}
	}
	return timing.Model{RoundTrip: slices.Min(r.recent)}
}

// Wait returns the length of a wait for the cluster. Its unit is 1 s, or the time of five linearizable reads of one
// key if that is longer.
func (c *Client) Wait(w timing.Wait) time.Duration { return c.trips.model().Of(w) }
