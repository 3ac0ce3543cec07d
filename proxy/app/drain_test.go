package app_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/app"
)

// A proxy that is shutting down reports this in health checks, accepts no new clients, and serves
// existing ones for the configured time.
func TestDrain(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		const timeout = 8 * time.Second
		r.config = app.NewConfig()
		r.config.DrainDelay, r.config.DrainTimeout = timeout, timeout
		r.addNodes(1)
		r.addHub("hub1")
		r.ready()
		watch, err := pb.NewWatchClient(r.client).Watch(t.Context())
		require.NoError(t, err)
		create := func(id int64) {
			require.NoError(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
				CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), WatchId: id},
			}}))
			response, err := watch.Recv()
			require.NoError(t, err)
			require.True(t, response.GetCreated())
		}
		create(1)
		ask := func(query string) (int, string) {
			recorder := httptest.NewRecorder()
			r.proxy.HTTP(nil).ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/health?"+query, http.NoBody))
			return recorder.Code, recorder.Body.String()
		}
		health := func() (int, string) { return ask("serializable=true") }
		for _, query := range []string{"serializable=true", "unhealthy=404"} {
			code, _ := ask(query)
			require.Equal(t, http.StatusOK, code)
		}

		begun := time.Now()
		r.stop()
		require.Eventually(t, func() bool { code, _ := health(); return code == http.StatusServiceUnavailable }, timeout/2, time.Millisecond)
		_, body := health()
		require.JSONEq(t, `{"health":"false","reason":"DRAINING"}`, body)
		for _, query := range []string{"unhealthy=404", "unhealthy=404&cached=true&serializable=true"} {
			code, _ := ask(query)
			require.Equal(t, http.StatusNotFound, code)
		}
		// Until the delay is over nothing changes for those who come, and after it those who are there go on.
		_, err = pb.NewKVClient(r.client).Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
		require.NoError(t, err)
		require.Less(t, time.Since(begun), timeout)
		require.Eventually(t, func() bool {
			conn, err := dialHost(t.Context(), r.proxy.Addresses()[0].String())
			if err == nil {
				require.NoError(t, conn.Close())
			}
			return err != nil
		}, 4*timeout, 20*time.Millisecond)
		require.GreaterOrEqual(t, time.Since(begun), timeout)
		create(2)
		_, err = watch.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err), "%v", err)
		require.GreaterOrEqual(t, time.Since(begun), 2*timeout)
		_, err = pb.NewKVClient(r.client).Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
		require.Equal(t, codes.Unavailable, status.Code(err), "%v", err)
	})
}

// Clients are asked to connect again now and then; what is under way goes on over the old connection.
func TestConnectionsAge(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.config = app.NewConfig()
		r.config.ConnectionAgeMax = 100 * time.Millisecond
		r.addNodes(1)
		r.addHub("hub1")
		r.ready()
		watch, err := pb.NewWatchClient(r.client).Watch(t.Context())
		require.NoError(t, err)
		seen := map[string]bool{}
		kv := pb.NewKVClient(r.client)
		require.Eventually(t, func() bool {
			var by peer.Peer
			_, err := kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")}, grpc.Peer(&by))
			require.NoError(t, err)
			seen[by.LocalAddr.String()] = true
			return len(seen) > 2
		}, 10*time.Second, 10*time.Millisecond)
		require.NoError(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")},
		}}))
		response, err := watch.Recv()
		require.NoError(t, err)
		require.True(t, response.GetCreated())
	})
}

// slowConn is a connection that stops reading for a while, once a large response has begun to arrive. It has then
// read all earlier frames, such as a ping that follows a GOAWAY.
type slowConn struct {
	net.Conn
	readBytes int
	paused    bool
}

func (c *slowConn) Read(data []byte) (int, error) {
	if c.readBytes > 8<<10 && !c.paused {
		c.paused = true
		time.Sleep(1500 * time.Millisecond) // gRPC would close the connection after 1 s
	}
	n, err := c.Conn.Read(data)
	c.readBytes += n
	return n, err
}

// The response is in the kernel's buffers long before the client has read it.
func TestASlowClientGetsItsResponseFromAnOldConnection(t *testing.T) {
	eachBindingOnSockets(t, func(t *testing.T, r *rig) {
		const valueBytes = 1 << 20
		r.config = app.NewConfig()
		r.config.ConnectionAgeMax = 500 * time.Millisecond
		r.addNodes(1)
		r.nodes[0].on(func(call *consensusv1.Call) (*consensusv1.Answer, bool) {
			response := &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: make([]byte, valueBytes)}}}
			return ok(response, 1), call.GetMethod() == consensusv1.Method_METHOD_RANGE
		})
		r.ready()
		client, err := grpc.NewClient(r.client.Target(), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithStaticStreamWindowSize(valueBytes*2), grpc.WithStaticConnWindowSize(valueBytes*5/4),
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
				if err == nil {
					err = conn.(*net.TCPConn).SetReadBuffer(64 << 10)
				}
				return &slowConn{Conn: conn}, err
			}))
		require.NoError(t, err)
		defer func() { require.NoError(t, client.Close()) }()
		call, err := client.NewStream(t.Context(), &grpc.StreamDesc{}, pb.KV_Range_FullMethodName)
		require.NoError(t, err)
		require.True(t, client.WaitForStateChange(t.Context(), connectivity.Ready), "the client has left the connection")

		require.NoError(t, call.SendMsg(&pb.RangeRequest{Key: []byte("k")}))
		var response pb.RangeResponse
		require.NoError(t, call.RecvMsg(&response))
		require.Len(t, response.GetKvs()[0].GetValue(), valueBytes)
	})
}

func TestStreamsEndAfterTheGraceOfAnOldConnection(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.config = app.NewConfig()
		r.config.ConnectionAgeMax, r.config.ConnectionGrace = 300*time.Millisecond, 100*time.Millisecond
		r.addNodes(1)
		r.ready()
		watch, err := pb.NewWatchClient(r.client).Watch(t.Context())
		require.NoError(t, err)
		_, err = watch.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err), "%v", err)
	})
}
