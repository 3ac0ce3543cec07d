package fanout

import (
	"bytes"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func filledRevision(filler byte, size int) []*feedv1.Revision {
	return []*feedv1.Revision{{Revision: 10, Events: []*feedv1.Event{{Key: []byte("a"), Kv: bytes.Repeat([]byte{filler}, size)}}}}
}

func TestABufferIsReusedOnlyAfterGRPCHasWrittenIt(t *testing.T) {
	for name, tc := range map[string]struct {
		size       int
		streamEnds bool
	}{
		"a small response":       {size: reusedLeast},
		"a large response":       {size: 2 * freeBytes},
		"the stream ends before": {size: reusedLeast, streamEnds: true},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				server, c, _ := serve(t, 0, new(true))
				c.requests <- createRequest(t, "a")
				<-c.sent
				synctest.Wait()
				watched := slices.Collect(maps.Values(server.config.Hubs.waiting))[0]
				events := encodePiece(filledRevision('x', tc.size), false, tc.size, true)
				events.Hold()
				watched.owner.with(false, func(core *watch.Core) { core.Deliver(watched.Watch, watched.ID, 9, 10, events) })
				events.Release()
				frame := <-c.sent
				if synctest.Wait(); tc.streamEnds {
					watched.owner.outgoing.abandon()
				}

				encodePiece(filledRevision('y', tc.size), false, tc.size, true)
				require.True(t, bytes.HasSuffix(frame.Pooled.Materialize(), bytes.Repeat([]byte{'x'}, tc.size)), "the response has changed")
				require.Equal(t, !tc.streamEnds, reusable(events))
				frame.Pooled.Free()
				require.False(t, reusable(events), "the buffer is back in the pool, or left to the garbage collector")
			})
		})
	}
}

// Events refer to the values of a large revision instead of copying them.
func TestALargeResponseKeepsItsBuffer(t *testing.T) {
	for _, size := range []int{reusedLeast, borrowedLeast} {
		encoded, err := (&watchv1.HubResponse{Deliveries: []*watchv1.Delivery{{Revisions: filledRevision('x', size)}}}).MarshalVT()
		require.NoError(t, err)
		decoder, response := &responseCodec{CodecV2: codec.New(nil)}, &watchv1.HubResponse{}
		require.NoError(t, decoder.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded)}, response))
		require.Len(t, response.GetDeliveries()[0].GetRevisions()[0].GetEvents()[0].GetKv(), size)
		require.Equal(t, size < borrowedLeast, decoder.buffer != nil)
		decoder.recycle()
		require.Nil(t, decoder.buffer)
	}
}
