package overload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// itemBytes is a size of values of which three are below 1 MiB.
const itemBytes = 300_000

func item(n int) []byte { return fmt.Appendf(nil, "item/%04d", n) }

// putItems writes values that do not compress.
func putItems(t *testing.T, client *clientv3.Client, count, bytes int) {
	t.Helper()
	value := make([]byte, bytes)
	for n := range count {
		rand.NewChaCha8([32]byte{byte(n)}).Read(value)
		_, err := client.Put(t.Context(), string(item(n)), string(value))
		require.NoError(t, err)
	}
}

// liveHeap returns the heap of the simulated world, which has its process to itself.
func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// requireBounded lets the calls run for a second of simulated time, and checks the heap that they have added.
func requireBounded(t *testing.T, before, bytesMax int64) {
	t.Helper()
	time.Sleep(time.Second)
	grown := liveHeap() - before
	t.Logf("the heap has grown by %d MiB", grown>>20)
	require.Less(t, grown, bytesMax)
}

// requireSmallCallsArePrompt makes small calls of each kind, including those that could have had a large response.
func requireSmallCallsArePrompt(t *testing.T, client *clientv3.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	for _, op := range []clientv3.Op{
		clientv3.OpPut("small", "1"), clientv3.OpPut("small", "2", clientv3.WithPrevKV()),
		clientv3.OpGet("small"), clientv3.OpGet("small", clientv3.WithPrefix()),
		clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("small", "3")}, []clientv3.Op{clientv3.OpGet("item/", clientv3.WithPrefix())}),
		clientv3.OpDelete("small", clientv3.WithPrevKV()),
	} {
		_, err := client.Do(ctx, op)
		require.NoError(t, err)
	}
	_, err := client.Grant(ctx, 10)
	require.NoError(t, err)
	stream, err := pb.NewKVClient(client.ActiveConnection()).RangeStream(ctx, &pb.RangeRequest{Key: []byte("s"), RangeEnd: []byte("t")})
	require.NoError(t, err)
	_, err = stream.Recv()
	require.NoError(t, err)
}

func requireNoResponseIsHeld(t *testing.T, endpoint string) {
	t.Helper()
	for _, holder := range []string{"medium_responses", "page_responses", "large_responses", "overdue_responses"} {
		require.Eventually(t, func() bool { return held(t, endpoint, holder) == 0 }, timeout, 10*time.Millisecond, holder)
	}
	require.Zero(t, metric(t, endpoint, "holdfast_proxy_slow_readers_closed_total"))
}

// readAll returns the size of a call's responses.
func readAll(stream grpc.ClientStream) (bytes int, _ error) {
	for {
		var response emptypb.Empty // keeps all fields as unknown ones
		if err := stream.RecvMsg(&response); errors.Is(err, io.EOF) {
			return bytes, nil
		} else if err != nil {
			return bytes, err
		}
		bytes += proto.Size(&response)
	}
}

// Several connections make many calls at once and do not read. Then they read, and every call gets its whole response.
func TestUnreadResponsesStayWithinTheBudget(t *testing.T) {
	items := func(n, count int) *pb.RangeRequest { // equal requests would share their memory
		return &pb.RangeRequest{Key: item(0), RangeEnd: item(count), Limit: int64(1000 + n)}
	}
	get := func(n int) proto.Message { return &pb.RangeRequest{Key: item(0), Limit: int64(1 + n)} }
	for name, tc := range map[string]struct {
		calls, keys, valueBytes, responseBytes int
		method                                 string
		request                                func(n int) proto.Message
		options                                []grpc.CallOption
	}{
		"one key": {calls: 40, keys: 1, valueBytes: 1e6, responseBytes: 1e6, method: pb.KV_Range_FullMethodName, request: get},
		"compressed": {
			calls: 40, keys: 1, valueBytes: 1e6, responseBytes: 1e6, method: pb.KV_Range_FullMethodName, request: get,
			options: []grpc.CallOption{grpc.UseCompressor(gzip.Name)},
		},
		"list": {
			calls: 40, keys: 3, valueBytes: itemBytes, responseBytes: 3 * itemBytes, method: pb.KV_Range_FullMethodName,
			request: func(n int) proto.Message { return items(n, 3) },
		},
		"stream": {
			calls: 5, keys: 30, valueBytes: itemBytes, responseBytes: 30 * itemBytes, method: pb.KV_RangeStream_FullMethodName,
			request: func(n int) proto.Message { return items(n, 30) },
		},
		"sorted stream": {
			calls: 5, keys: 30, valueBytes: itemBytes, responseBytes: 30 * itemBytes, method: pb.KV_RangeStream_FullMethodName,
			request: func(n int) proto.Message {
				request := items(n, 30)
				request.SortTarget = pb.RangeRequest_MOD
				return request
			},
		},
		"delete": {
			calls: 20, keys: 20, valueBytes: 1e6, responseBytes: 1e6, method: pb.KV_DeleteRange_FullMethodName,
			request: func(n int) proto.Message { return &pb.DeleteRangeRequest{Key: item(n), PrevKv: true} },
		},
		"put": {
			calls: 20, keys: 20, valueBytes: 1e6, responseBytes: 1e6, method: pb.KV_Put_FullMethodName,
			request: func(n int) proto.Message { return &pb.PutRequest{Key: item(n), PrevKv: true} },
		},
		"txn": {
			calls: 14, keys: 10, valueBytes: itemBytes, responseBytes: 10 * itemBytes, method: pb.KV_Txn_FullMethodName,
			request: func(n int) proto.Message {
				return &pb.TxnRequest{Success: []*pb.RequestOp{
					{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("other")}}},
					{Request: &pb.RequestOp_RequestRange{RequestRange: items(n, 10)}},
				}}
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Parallel(t, func(t *testing.T) {
				c := framework.Standalone(t, framework.Options{})
				endpoint := c.Endpoints()[0]
				client := c.ClientAt(t, endpoint)
				putItems(t, client, tc.keys, tc.valueBytes)
				conns := []*grpc.ClientConn{dialSmallWindow(t, endpoint), dialSmallWindow(t, endpoint), dialSmallWindow(t, endpoint)}
				time.Sleep(5 * time.Second) // the node saves the values, and drops its copies
				before, streams := liveHeap(), make([]grpc.ClientStream, tc.calls)
				for n := range streams {
					stream, err := conns[n%len(conns)].NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, tc.method, tc.options...)
					require.NoError(t, err)
					require.NoError(t, stream.SendMsg(tc.request(n)))
					streams[n] = stream
				}
				requireBounded(t, before, 32<<20) // the largest queue has 25 MiB
				requireSmallCallsArePrompt(t, client)

				var group errgroup.Group
				for _, stream := range streams {
					group.Go(func() error {
						bytes, err := readAll(stream)
						if err == nil && (bytes < tc.responseBytes || bytes > tc.responseBytes+2000) {
							err = fmt.Errorf("the response has %d bytes, want about %d", bytes, tc.responseBytes)
						}
						return err
					})
				}
				require.NoError(t, group.Wait())
				requireNoResponseIsHeld(t, endpoint)
			})
		})
	}
}

func TestAWatchWithCompressionKeepsItsEventsCharged(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const valueBytes = 1_000_000
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		stream, err := pb.NewWatchClient(dialSmallWindow(t, endpoint)).Watch(t.Context(), grpc.UseCompressor(gzip.Name))
		require.NoError(t, err)
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: item(0)}}
		require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: create}))
		_, err = stream.Recv()
		require.NoError(t, err)
		putItems(t, c.ClientAt(t, endpoint), 1, valueBytes)
		time.Sleep(time.Second)
		require.Greater(t, held(t, endpoint, "watch_events"), float64(valueBytes))
		response, err := stream.Recv()
		require.NoError(t, err)
		require.Len(t, response.GetEvents()[0].GetKv().GetValue(), valueBytes)
	})
}

// The unread list fills the queue until it is overdue, which is more than half of the first deadline.
func TestAWriteThatGetsNoMemoryHasNoEffect(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const keys = 10
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		client := c.ClientAt(t, endpoint)
		putItems(t, client, keys, 700_000)
		unread, err := dialSmallWindow(t, endpoint).NewStream(t.Context(), &grpc.StreamDesc{}, pb.KV_Range_FullMethodName)
		require.NoError(t, err)
		require.NoError(t, unread.SendMsg(&pb.RangeRequest{Key: item(0), RangeEnd: item(keys)}))
		require.Eventually(t, func() bool { return held(t, endpoint, "page_responses") > 0 }, time.Second, 10*time.Millisecond)

		deleteAll := &pb.DeleteRangeRequest{Key: item(0), RangeEnd: item(keys), PrevKv: true}
		kv := pb.NewKVClient(dialSmallWindow(t, endpoint))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = kv.DeleteRange(ctx, deleteAll)
		require.ErrorContains(t, err, "too many requests")
		deleted, err := kv.DeleteRange(t.Context(), deleteAll)
		require.NoError(t, err)
		require.Len(t, deleted.GetPrevKvs(), keys)
	})
}

// The node has not saved these writes yet, and counts only their own size for them.
func TestUnsavedWritesDoNotHoldPreviousValues(t *testing.T) {
	for name, op := range map[string]func(key string) clientv3.Op{
		"put":    func(key string) clientv3.Op { return clientv3.OpPut(key, "small", clientv3.WithPrevKV()) },
		"delete": func(key string) clientv3.Op { return clientv3.OpDelete(key, clientv3.WithPrevKV()) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Parallel(t, func(t *testing.T) {
				const keys, valueBytes = 12, 1_000_000
				c := framework.Standalone(t, framework.Options{})
				endpoint := c.Endpoints()[0]
				client := c.ClientAt(t, endpoint)
				putItems(t, client, keys, valueBytes)
				time.Sleep(5 * time.Second) // the node saves the values, and drops its copies
				before := liveHeap()
				for n := range keys {
					_, err := client.Do(t.Context(), op(string(item(n))))
					require.NoError(t, err)
				}
				requireBounded(t, before, 4<<20)
				require.Positive(t, held(t, endpoint, "unsaved_writes"))
			})
		})
	}
}

// The node withholds each of these writes first, and the proxy repeats it.
func TestARepeatedWriteTakesEffectOnce(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{})
		putItems(t, c.Client(t), 1, itemBytes)
		for n, endpoint := range c.Endpoints() { // the leader and both followers
			response, err := c.ClientAt(t, endpoint).Txn(t.Context()).
				Then(clientv3.OpPut("count", ""), clientv3.OpGet("count"), clientv3.OpGet(string(item(0)))).Commit()
			require.NoError(t, err)
			require.EqualValues(t, n+1, response.Responses[1].GetResponseRange().GetKvs()[0].GetVersion())
			require.Len(t, response.Responses[2].GetResponseRange().GetKvs()[0].GetValue(), itemBytes)
			requireNoResponseIsHeld(t, endpoint)
		}
	})
}

// The unread list fills the queue, in which an estimate of the same keys would make a call wait.
func TestACallWithoutPermissionDoesNotWaitForMemory(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const keys = 10
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		client, all := c.ClientAt(t, endpoint), clientv3.WithRange(string(item(keys)))
		putItems(t, client, keys, 700_000)
		for _, name := range []string{"root", "writer"} {
			_, err := client.RoleAdd(t.Context(), name)
			require.NoError(t, err)
			_, err = client.UserAdd(t.Context(), name, "password")
			require.NoError(t, err)
			_, err = client.UserGrantRole(t.Context(), name, name)
			require.NoError(t, err)
		}
		_, err := client.RoleGrantPermission(t.Context(), "writer", string(item(0)), string(item(keys)), clientv3.PermissionType(clientv3.PermWrite))
		require.NoError(t, err)
		_, err = client.AuthEnable(t.Context())
		require.NoError(t, err)
		as := func(name string) context.Context {
			login, err := client.Authenticate(t.Context(), name, "password")
			require.NoError(t, err)
			return metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, login.Token)
		}
		root, writer, list := as("root"), as("writer"), &pb.RangeRequest{Key: item(0), RangeEnd: item(keys)}
		unread, err := dialSmallWindow(t, endpoint).NewStream(root, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName)
		require.NoError(t, err)
		require.NoError(t, unread.SendMsg(list))
		require.Eventually(t, func() bool { return held(t, endpoint, "page_responses") > 0 }, time.Second, 10*time.Millisecond)

		ctx, cancel := context.WithTimeout(writer, 200*time.Millisecond)
		defer cancel()
		for _, op := range []clientv3.Op{
			clientv3.OpGet(string(item(0)), all), clientv3.OpDelete(string(item(0)), all, clientv3.WithPrevKV()),
			clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut(string(item(0)), ""), clientv3.OpGet(string(item(1)), all)}, nil),
		} {
			_, err := client.Do(ctx, op)
			require.ErrorIs(t, err, rpctypes.ErrPermissionDenied)
		}
		stream, err := pb.NewKVClient(client.ActiveConnection()).RangeStream(ctx, list)
		require.NoError(t, err)
		_, err = stream.Recv()
		require.ErrorIs(t, err, rpctypes.ErrGRPCPermissionDenied)
	})
}
