package overload

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A client of a node's admin port makes many large reads at once, and does not read the responses at first.
func TestUnreadAdminResponsesStayWithinTheBudget(t *testing.T) {
	const calls, keys = 20, 10
	for name, tc := range map[string]struct{ method, compressor, then string }{
		"it reads":       {pb.KV_Range_FullMethodName, "", "read"},
		"it cancels":     {pb.KV_Range_FullMethodName, "", "cancel"},
		"it disconnects": {pb.KV_Range_FullMethodName, "", "close"},
		"it compresses":  {pb.KV_Range_FullMethodName, gzip.Name, "read"},
		"streams":        {pb.KV_RangeStream_FullMethodName, "", "read"},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Parallel(t, func(t *testing.T) {
				c := framework.Split(t, framework.Options{})
				endpoint := c.AdminURL("n1")
				client, conn := c.ClientAt(t, endpoint), dialSmallWindow(t, endpoint)
				putItems(t, client, keys, itemBytes)
				time.Sleep(5 * time.Second) // the nodes save the values, and drop their copies
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				before, streams := liveHeap(), make([]grpc.ClientStream, calls)
				for n := range streams {
					stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, tc.method, grpc.UseCompressor(tc.compressor))
					require.NoError(t, err)
					require.NoError(t, stream.SendMsg(&pb.RangeRequest{Key: item(0), RangeEnd: item(keys), SortTarget: pb.RangeRequest_MOD}))
					streams[n] = stream
				}
				requireBounded(t, before, 32<<20) // the queue has 25 MiB, and all responses 57 MiB
				require.Positive(t, held(t, endpoint, "admin_responses"))
				_, err := client.Status(t.Context(), endpoint)
				require.NoError(t, err)

				switch tc.then {
				case "cancel":
					cancel()
				case "close":
					require.NoError(t, conn.Close())
				default:
					var group errgroup.Group
					sizes := make([]int, calls)
					for n, stream := range streams {
						group.Go(func() (err error) { sizes[n], err = readAll(stream); return err })
					}
					require.NoError(t, group.Wait())
					for _, size := range sizes {
						require.InDelta(t, keys*itemBytes, size, 2000)
					}
				}
				require.Eventually(t, func() bool { return held(t, endpoint, "admin_responses") == 0 }, timeout, 10*time.Millisecond)
			})
		})
	}
}
