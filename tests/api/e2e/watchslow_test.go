package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A client stops reading while more is written than any buffer holds, and all hubs lose what they had. It gets everything on the same stream,
// with previous values of more than a hub may hold at a time; one that reads on the same connection does not wait for it.
func TestAStoppedReaderMissesNothing(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const count, prefix = 48, "large/"
		c := framework.Split(t, framework.Options{})
		s := &system{Cluster: c, client: c.Client(t)}
		ctx, cancel := context.WithTimeout(t.Context(), 12*timeout)
		defer cancel()
		proxy := c.Endpoints()[0]
		conn := c.ClientWith(t, []grpc.DialOption{grpc.WithStaticStreamWindowSize(mebibyte)}, proxy).ActiveConnection()
		open := func() watchStream {
			stream, err := pb.NewWatchClient(conn).Watch(ctx)
			require.NoError(t, err)
			w := watchStream{stream, t, conn}
			w.created(&pb.WatchCreateRequest{Key: []byte(prefix), RangeEnd: []byte{0}, PrevKv: true})
			return w
		}
		stopped, reading := open(), open()
		var received []*pb.WatchResponse
		for _, value := range []string{strings.Repeat("x", mebibyte), "small"} {
			for i := range count {
				revision := put(t, s, fmt.Sprint(prefix, i), value)
				received = append(received, reading.next())
				require.Equal(t, revision, received[len(received)-1].Events[0].Kv.ModRevision)
			}
		}
		require.Eventually(t, func() bool {
			_, metrics := framework.Get(t, proxy+"/metrics")
			return strings.Contains(metrics, "\netcd_debugging_mvcc_slow_watcher_total 1\n")
		}, timeout, 10*time.Millisecond, "it has left its hub")
		for _, hub := range []string{"hub1", "hub2"} {
			c.Kill(t, hub, syscall.SIGKILL)
			c.Wait(t, hub)
			c.Start(t, hub)
		}
		for got := 0; got < len(received); {
			r := stopped.next()
			require.False(t, r.Canceled)
			for _, e := range r.Events {
				want := received[got].Events[0]
				require.Equal(t, want.Kv.ModRevision, e.Kv.ModRevision)
				require.Equal(t, want.PrevKv.GetModRevision(), e.PrevKv.GetModRevision())
				require.Len(t, e.Kv.Value, len(want.Kv.Value))
				require.Len(t, e.PrevKv.GetValue(), got/count*mebibyte)
				got++
			}
		}
		stopped.goesOn(s, prefix+"last", 0)
	})
}

// A watch with prev_kv that a compaction overtakes gets no event without its previous value. The hubs lose their
// windows, so only the nodes have the watch's next revision, which is the compact revision or lies below it.
func TestAWatchBehindACompactionKeepsPreviousValues(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{})
		s := &system{Cluster: c, client: c.ClientAt(t, c.Endpoints()[0])}
		conn, hubs := s.client.ActiveConnection(), []string{"hub1", "hub2"}
		keys := []string{"put before", "deleted before", "put", "deleted"}
		watches := map[string]watchStream{}
		for _, k := range keys {
			put(t, s, k, "old")
		}
		for _, k := range keys {
			stream, err := pb.NewWatchClient(conn).Watch(t.Context())
			require.NoError(t, err)
			watches[k] = watchStream{stream, t, conn}
			watches[k].created(&pb.WatchCreateRequest{Key: []byte(k), PrevKv: true})
		}
		for _, hub := range hubs {
			c.Kill(t, hub, syscall.SIGKILL)
			c.Wait(t, hub)
		}
		var compact int64
		for pair := range slices.Chunk(keys, 2) {
			r, err := s.client.Txn(bounded(t)).Then(clientv3.OpPut(pair[0], "new"), clientv3.OpDelete(pair[1])).Commit()
			require.NoError(t, err)
			compact = r.Header.Revision
		}
		_, err := s.client.Compact(bounded(t), compact, clientv3.WithCompactPhysical())
		require.NoError(t, err)
		c.Start(t, hubs[0])
		for k, w := range watches {
			if r := w.next(); r.Canceled {
				require.Equal(t, compact, r.CompactRevision, k)
			} else { // from a node that has not removed it yet
				require.Equal(t, "old", string(r.Events[0].PrevKv.GetValue()), k)
			}
		}
	})
}
