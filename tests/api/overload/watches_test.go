package overload

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// The history is 10 MB, and twice as much with the previous values.
const historyRevisions, historyKeys, historyValueBytes = 500, 20, 20_000

// writeHistory returns the first and the last revision that it has written.
func writeHistory(ctx context.Context, t *testing.T, client *clientv3.Client) (first, last int64) {
	t.Helper()
	value := string(bytes.Repeat([]byte("v"), historyValueBytes))
	var group errgroup.Group
	for key := range historyKeys {
		group.Go(func() error {
			for done := 0; done < historyRevisions/historyKeys && ctx.Err() == nil; {
				if _, err := client.Put(ctx, fmt.Sprintf("history/%02d", key), value); err == nil { // see fill
					done++
				}
			}
			return ctx.Err()
		})
	}
	require.NoError(t, group.Wait())
	response, err := client.Get(ctx, "history/", clientv3.WithFirstCreate()...)
	require.NoError(t, err)
	return response.Kvs[0].CreateRevision, response.Header.Revision
}

// resumed is a watch that has started in the past, on a connection of its own.
type resumed struct {
	stream pb.Watch_WatchClient
	next   int64
}

// dialSmallWindow returns a connection with a fixed window, so that the server holds what the client has not read.
func dialSmallWindow(t *testing.T, endpoint string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+framework.HostPort(t, endpoint), grpc.WithTransportCredentials(insecure.NewCredentials()),
		dial.Option(), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(memoryLimit)), grpc.WithInitialWindowSize(64<<10))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// resume creates a watch of the history. Watches with different numbers have different ranges, so they share no events.
func resume(ctx context.Context, t *testing.T, endpoint string, number int, from int64) *resumed {
	t.Helper()
	return resumeWith(ctx, t, endpoint, number, &pb.WatchCreateRequest{StartRevision: from})
}

// resumeWith is resume for a request with further options. It sets the request's range and PrevKv.
func resumeWith(ctx context.Context, t *testing.T, endpoint string, number int, request *pb.WatchCreateRequest) *resumed {
	t.Helper()
	stream, err := pb.NewWatchClient(dialSmallWindow(t, endpoint)).Watch(ctx)
	require.NoError(t, err)
	request.Key, request.RangeEnd, request.PrevKv = []byte("history/"), fmt.Appendf(nil, "history0%d", number), true
	require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}))
	created, err := stream.Recv()
	require.NoError(t, err)
	require.True(t, created.GetCreated())
	return &resumed{stream, request.GetStartRevision()}
}

// readUpTo checks that the watch receives each revision once, in order and with its previous value.
func (r *resumed) readUpTo(last int64) error {
	for r.next <= last {
		response, err := r.stream.Recv()
		if err != nil || response.GetCanceled() {
			return fmt.Errorf("the watch has ended before revision %d: %v, %w", r.next, response, err)
		}
		for _, event := range response.GetEvents() {
			kv, previous := event.GetKv(), event.GetPrevKv()
			if kv.GetModRevision() != r.next || kv.GetVersion() != previous.GetVersion()+1 {
				return fmt.Errorf("got revision %d, version %d after %d; want revision %d", kv.GetModRevision(), kv.GetVersion(), previous.GetVersion(), r.next)
			}
			r.next++
		}
	}
	return nil
}

// After an outage all clients resume their watches at once, and some of them do not read.
func TestResumingWatches(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{"standalone": framework.Standalone, "split": framework.Split} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, c := t.Context(), start(t, framework.Options{})
			ctx, cancel := context.WithTimeout(ctx, 4*timeout)
			defer cancel()
			endpoint := c.Endpoints()[0]
			client := c.ClientAt(t, endpoint)
			first, last := writeHistory(ctx, t, client)
			live := client.Watch(ctx, "live", clientv3.WithRev(last+1))

			stalled := make([]*resumed, 60)
			for i := range stalled {
				stalled[i] = resume(ctx, t, endpoint, i, first+int64(i))
			}
			require.NoError(t, resume(ctx, t, endpoint, len(stalled), first).readUpTo(last), "a client that reads passes those that do not")
			_, err := client.Put(ctx, "live", string(make([]byte, 500_000)))
			require.NoError(t, err)
			require.Len(t, (<-live).Events, 1)
			require.Less(t, metric(t, endpoint, "process_resident_memory_bytes"), float64(memoryLimit))

			var group errgroup.Group
			for _, watch := range stalled {
				group.Go(func() error { return watch.readUpTo(first + historyRevisions/4) })
			}
			require.NoError(t, group.Wait(), "no client has lost its connection or an event")
			cancel()
			for _, queue := range []string{"watch_events", "watch_first_turns", "watch_catch_up", "overdue_responses"} {
				require.Eventually(t, func() bool { return metric(t, endpoint, usedRatio(queue)) == 0 }, timeout, 10*time.Millisecond, queue)
			}
		})
	}
}
