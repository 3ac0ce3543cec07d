package watch

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// The hubs' deliveries to all clients wait for as long as a stream is held up. Were the time to grow with the square of the watches, this
// would take minutes.
func TestVeryManyWatchesAreCancelledQuickly(t *testing.T) {
	const watches = 200_000
	create := func(c *Core, id int64) {
		c.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{WatchId: id, Key: []byte("k")},
		}})
		c.BarrierDone(1, Barrier{Header: wire.Header{ClusterID: 1, Revision: 9}})
	}
	for name, suspended := range map[string]bool{"idle": false, "suspended": true} {
		t.Run(name, func(t *testing.T) {
			last := uint64(0)
			c := NewCore(DefaultLimits(), unlimited{}, func() uint64 { last++; return last })
			for id := range int64(watches) {
				create(c, id)
			}
			if suspended {
				for _, r := range c.Take().Register {
					c.suspend(r.Watch)
				}
				require.Equal(t, watches, c.Suspended())
				c.bytes = c.limits.BufferBytes // nothing resumes them
			}
			began := time.Now()
			for id := range int64(watches) {
				c.cancel(id, "")
			}
			require.Less(t, time.Since(began), 20*time.Second)
			require.Zero(t, c.Watches())
			require.Zero(t, c.Suspended())
			require.Empty(t, c.watches.all, "what was cancelled is let go")
			require.Empty(t, c.suspended.all, "what was cancelled is let go")
			c.bytes = 0
			create(c, 7)
			require.Equal(t, 1, c.Watches(), "an id can be used again")
		})
	}
}

// What follows from one response, or from one thing that a hub says, is carried out while the hubs' deliveries to all clients wait.
func TestVeryManyWatchesComeBackInPieces(t *testing.T) {
	const watches = 5 * resumeMax
	last := uint64(0)
	limits := Limits{ResponseBytes: 1 << 20, FragmentBytes: 1 << 20, BufferBytes: 50 << 10}
	c := NewCore(limits, unlimited{}, func() uint64 { last++; return last })
	for id := range int64(watches) {
		c.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{WatchId: id, Key: []byte("k")}}})
		c.BarrierDone(1, Barrier{Header: wire.Header{ClusterID: 1, Revision: 9}})
	}
	change, sentRevision := events(t, "10 k:10"), 0
	registered := c.Take().Register
	for len(registered) > 0 || sentRevision < watches {
		var next []Registration
		take := func() {
			back := c.Take().Register
			require.LessOrEqual(t, len(back), resumeMax)
			next = append(next, back...)
		}
		for i, r := range registered {
			if i == 0 && sentRevision > 0 { // the others must not wait for one that ends
				c.Compacted(r.Watch, r.ID, 11)
				take()
			}
			c.Deliver(r.Watch, r.ID, 9, 10, change)
			take()
		}
		if sentRevision < watches {
			require.False(t, c.Idle(), "%d of %d received the revision, %d are suspended", sentRevision, watches, c.Suspended())
		}
		for response, ok := c.Next(); ok; response, ok = c.Next() {
			if response.Events > 0 || response.Head.Canceled {
				sentRevision++
			}
			take()
		}
		registered = next
	}
	require.Equal(t, watches, sentRevision)
	require.Zero(t, c.Suspended())
}
