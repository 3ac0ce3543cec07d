package overload

import (
	"context"
	"io"
	"math"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// withLimit restarts the named processes with a memory limit of their own, and returns c.
func withLimit(t *testing.T, c *framework.Cluster, limit string, names ...string) *framework.Cluster {
	t.Helper()
	for _, name := range names {
		c.Kill(t, name, os.Kill)
		c.Wait(t, name)
		c.Redefine(name, func(p *runner.Process) { p.Env = append(slices.Clip(p.Env), "GOMEMLIMIT="+limit) })
	}
	c.StartAll(t, names...)
	return c
}

func dialThrottled(ctx context.Context, address string) (net.Conn, error) {
	conn, err := dialSmallBuffer(ctx, "tcp", address)
	return throttled{conn}, err
}

func TestASlowJSONDownloadDelaysNoOtherClient(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const keys, valueBytes = 160, 100_000
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		client := c.ClientAt(t, endpoint)
		putItems(t, client, keys, valueBytes)
		watch := overHTTP(t, endpoint, "/v3/watch", object{"create_request": object{"key": []byte("live")}})
		require.NoError(t, readLarge(watch, 1))
		slow, err := post(t.Context(), endpoint+"/v3/kv/range", object{"key": item(0), "range_end": item(keys)})
		require.NoError(t, err)
		defer slow.Body.Close()

		for range 5 {
			_, err := io.CopyN(io.Discard, slow.Body, 300_000)
			require.NoError(t, err)
			began := time.Now()
			require.NoError(t, readLarge(overHTTP(t, endpoint, "/v3/kv/range", object{"key": item(0)}), valueBytes))
			_, err = client.Put(t.Context(), "live", string(make([]byte, 70_000)))
			require.NoError(t, err)
			require.NoError(t, readLarge(watch, 70_000))
			require.Less(t, time.Since(began), 200*time.Millisecond)
			time.Sleep(time.Second)
		}
	})
}

func TestSlowRangeStreamsDelayNoOtherClient(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const streams, keys, valueBytes = 20, 400, 100_000
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		client := c.ClientAt(t, endpoint)
		putItems(t, client, keys, valueBytes)
		var readers sync.WaitGroup
		defer readers.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range streams {
			conn, _ := dialCompressing(t, endpoint, grpc.WithContextDialer(dialThrottled))
			stream, err := pb.NewKVClient(conn).RangeStream(ctx, &pb.RangeRequest{Key: item(0), RangeEnd: item(keys)})
			require.NoError(t, err)
			readers.Go(func() {
				bytes, err := readAll(stream)
				assert.Equal(t, codes.Canceled, status.Code(err))
				assert.Positive(t, bytes)
			})
		}
		time.Sleep(8 * time.Second)
		for _, count := range []int{90, 20} {
			ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
			list, err := client.Get(ctx, string(item(0)), clientv3.WithRange(string(item(count))))
			cancel()
			require.NoError(t, err)
			require.Len(t, list.Kvs, count)
		}
	})
}

// Each burst exceeds the memory limit of every process. Gets and deletes wait without their values. Puts bring
// theirs along, so those that do not fit are refused.
func TestBurstsOfSmallCallsWait(t *testing.T) { sim.Parallel(t, burstsOfSmallCalls) }

func burstsOfSmallCalls(t *testing.T) {
	debug.SetMemoryLimit(math.MaxInt64) // that of the whole world, with its clients
	const calls, valueBytes = 600, 60_000
	c := withLimit(t, framework.Split(t, framework.Options{}), "32MiB", "n1", "n2", "n3", "proxy1")
	for _, name := range []string{"n1", "n2", "n3"} {
		world.Current().Machine(name).SetSyncTime(5 * time.Millisecond)
	}
	kv := pb.NewKVClient(c.Conn(t, c.ClientURL("proxy1")))
	burst := func(call func(ctx context.Context, key []byte) error) {
		group, ctx := errgroup.WithContext(bounded(t))
		for n := range calls {
			group.Go(func() error { return call(ctx, item(n)) })
		}
		require.NoError(t, group.Wait())
	}
	value := make([]byte, valueBytes)
	refused := make(chan []byte, calls)
	burst(func(ctx context.Context, key []byte) error {
		_, err := kv.Put(ctx, &pb.PutRequest{Key: key, Value: value})
		if isRefusal(err) {
			refused <- key
			return nil
		}
		return err
	})
	close(refused)
	require.Less(t, len(refused), calls-220, "16 MiB of puts wait, and more are in flight")
	for key := range refused {
		_, err := kv.Put(bounded(t), &pb.PutRequest{Key: key, Value: value})
		require.NoError(t, err)
	}
	burst(func(ctx context.Context, key []byte) error {
		response, err := kv.Range(ctx, &pb.RangeRequest{Key: key})
		assert.True(t, err != nil || proto.Size(response) > valueBytes)
		return err
	})
	burst(func(ctx context.Context, key []byte) error {
		response, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key, PrevKv: true})
		assert.True(t, err != nil || proto.Size(response) > valueBytes)
		return err
	})
}
