package overload

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/stats"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// traffic is a stats.Handler that counts the bytes of received messages, as they were on the wire and after decompression.
type traffic struct{ wire, plain atomic.Int64 }

func (*traffic) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (*traffic) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (*traffic) HandleConn(context.Context, stats.ConnStats)                       {}

func (c *traffic) HandleRPC(_ context.Context, event stats.RPCStats) {
	if in, ok := event.(*stats.InPayload); ok {
		c.wire.Add(int64(in.WireLength))
		c.plain.Add(int64(in.Length))
	}
}

// requirePlain checks that the messages since its last call were not compressed.
func (c *traffic) requirePlain(t *testing.T, plainBytesMin int64) {
	t.Helper()
	wire, plain := c.wire.Swap(0), c.plain.Swap(0)
	require.GreaterOrEqual(t, plain, plainBytesMin)
	require.GreaterOrEqual(t, wire, plain-1000)
}

func dialCompressing(t *testing.T, endpoint string, options ...grpc.DialOption) (*grpc.ClientConn, *traffic) {
	t.Helper()
	received := &traffic{}
	conn, err := grpc.NewClient("passthrough:///"+framework.HostPort(t, endpoint), append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), dial.Option(), grpc.WithStatsHandler(received),
		grpc.WithDefaultCallOptions(grpc.UseCompressor(gzip.Name)), grpc.WithInitialWindowSize(64 << 10),
	}, options...)...)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn, received
}

// gRPC does not report when it has written a compressed copy, so that could not be charged.
func TestOnlySmallResponsesAreCompressed(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const keys = 5
		c := framework.Standalone(t, framework.Options{})
		endpoint, ctx := c.Endpoints()[0], t.Context()
		conn, received := dialCompressing(t, endpoint)
		kv, value := pb.NewKVClient(conn), strings.Repeat("compresses", itemBytes/10)
		all := &pb.RangeRequest{Key: item(0), RangeEnd: item(keys)}

		watch, err := pb.NewWatchClient(conn).Watch(ctx)
		require.NoError(t, err)
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: item(0), RangeEnd: item(keys)}}
		require.NoError(t, watch.Send(&pb.WatchRequest{RequestUnion: create}))
		_, err = watch.Recv()
		require.NoError(t, err)
		for n := range keys {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: item(n), Value: []byte(value)})
			require.NoError(t, err)
			response, err := watch.Recv()
			require.NoError(t, err)
			require.Equal(t, value, string(response.GetEvents()[0].GetKv().GetValue()))
			received.requirePlain(t, itemBytes)
		}

		list, err := kv.Range(ctx, all)
		require.NoError(t, err)
		require.Equal(t, value, string(list.GetKvs()[keys-1].GetValue()))
		received.requirePlain(t, keys*itemBytes)

		pages, err := kv.RangeStream(ctx, all)
		for err == nil {
			_, err = pages.Recv()
		}
		require.ErrorIs(t, err, io.EOF)
		received.requirePlain(t, keys*itemBytes)

		_, err = kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: item(0), PrevKv: true})
		require.NoError(t, err)
		received.requirePlain(t, itemBytes)
		requireNoResponseIsHeld(t, endpoint)

		_, err = kv.Put(ctx, &pb.PutRequest{Key: []byte("small"), Value: []byte(value[:50_000])})
		require.NoError(t, err)
		_, err = kv.Range(ctx, &pb.RangeRequest{Key: []byte("small")})
		require.NoError(t, err)
		require.Less(t, received.wire.Load(), received.plain.Load()/10)
	})
}

// throttled is a connection that reads about 300 KB/s.
type throttled struct{ net.Conn }

func (c throttled) Read(buffer []byte) (int, error) {
	time.Sleep(50 * time.Millisecond)
	return c.Conn.Read(buffer[:min(len(buffer), 15_000)])
}

// The frozen clients overfill the overdue responses, so the proxy closes every connection that seems to have stopped.
func TestASlowReaderIsNotClosed(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const frozen, keys, valueBytes = 10, 10, 700_000
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		putItems(t, c.ClientAt(t, endpoint), keys, valueBytes)
		list := func(conn *grpc.ClientConn, n int) grpc.ClientStream {
			stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, pb.KV_Range_FullMethodName)
			require.NoError(t, err)
			require.NoError(t, stream.SendMsg(&pb.RangeRequest{Key: item(0), RangeEnd: item(keys), Limit: int64(1000 + n)}))
			return stream
		}
		conn, _ := dialCompressing(t, endpoint, grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(memoryLimit)),
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dialSmallBuffer(ctx, "tcp", address)
				return throttled{conn}, err
			}))
		slow := list(conn, frozen)
		_, err := slow.Header()
		require.NoError(t, err)
		require.Greater(t, held(t, endpoint, "page_responses"), float64(keys*valueBytes/2))
		for n := range frozen {
			list(dialSmallWindow(t, endpoint), n)
		}
		bytes, err := readAll(slow)
		require.NoError(t, err)
		require.Greater(t, bytes, keys*valueBytes)
		require.Positive(t, metric(t, endpoint, "holdfast_proxy_slow_readers_closed_total"))
	})
}
