package intake_test

import (
	"context"
	"crypto/rand"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/proxy/internal/edge/intake"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/testutil"
)

const limit, requestBytesMax = 64 << 20, 2 << 20 // the queue holds 4 MiB

func newIntake() *intake.Intake {
	return intake.New(memory.NewBudget(limit), func(context.Context) memory.Client { return memory.Client{} })
}

// store answers a put, with the size of its value as the revision, once proceed is closed.
type store struct {
	pb.UnimplementedKVServer
	proceed chan struct{}
}

func (s *store) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	<-s.proceed
	return &pb.PutResponse{Header: &pb.ResponseHeader{Revision: int64(len(r.GetValue()))}}, nil
}

type countingConn struct {
	net.Conn
	sent *atomic.Int64
}

func (c countingConn) Write(data []byte) (int, error) {
	c.sent.Add(int64(len(data)))
	return c.Conn.Write(data)
}

// serve returns a connection to a server, and counts the bytes sent on it. If in is nil, gRPC itself receives the requests.
func serve(t *testing.T, in *intake.Intake, kv *store, sent *atomic.Int64) *grpc.ClientConn {
	t.Helper()
	listener := bufconn.Listen(1 << 20)
	server := grpc.NewServer(grpc.MaxRecvMsgSize(requestBytesMax), grpc.StaticStreamWindowSize(newIntake().WindowBytes))
	var registrar grpc.ServiceRegistrar = server
	if in != nil {
		registrar = intake.Server{ServiceRegistrar: server, Intake: in, Codec: encoding.GetCodecV2("proto"), RequestBytesMax: requestBytesMax}
	}
	pb.RegisterKVServer(registrar, kv)
	go server.Serve(listener)
	conn, err := grpc.NewClient("passthrough:///", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := listener.DialContext(ctx)
			return countingConn{conn, sent}, err
		}))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close(); server.Stop() })
	return conn
}

func TestLargeRequestsWaitUnread(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		const puts, valueBytes = 40, 1_000_000
		in, kv := newIntake(), &store{proceed: make(chan struct{})}
		var sent atomic.Int64
		client := pb.NewKVClient(serve(t, in, kv, &sent))
		var group errgroup.Group
		for range puts {
			group.Go(func() error {
				response, err := client.Put(t.Context(), &pb.PutRequest{Value: make([]byte, valueBytes)})
				if err == nil && response.GetHeader().GetRevision() != valueBytes {
					t.Errorf("the server got %d bytes", response.GetHeader().GetRevision())
				}
				return err
			})
		}
		time.Sleep(time.Minute)
		sentEarly := sent.Load()
		_, err := client.Txn(t.Context(), &pb.TxnRequest{})
		close(kv.proceed)
		require.NoError(t, group.Wait())
		require.Less(t, sentEarly, in.Queue.Capacity()+puts*int64(in.WindowBytes))
		require.Equal(t, codes.Unimplemented, status.Code(err), "a small request passes the large ones")
		synctest.Wait()
		require.Zero(t, in.Queue.Used())
	})
}

func TestCompressedRequestsWaitAndThenHoldTheirSize(t *testing.T) {
	const puts, valueBytes = 20, 500_000
	random := make([]byte, valueBytes)
	rand.Read(random)
	for name, value := range map[string][]byte{"small on the wire": make([]byte, valueBytes), "large on the wire": random} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				in, kv := newIntake(), &store{proceed: make(chan struct{})}
				var sent atomic.Int64
				client, request := pb.NewKVClient(serve(t, in, kv, &sent)), &pb.PutRequest{Value: value}
				var group errgroup.Group
				for range puts {
					group.Go(func() error {
						response, err := client.Put(t.Context(), request, grpc.UseCompressor(gzip.Name))
						if err == nil && response.GetHeader().GetRevision() != valueBytes {
							t.Errorf("the server got %d bytes", response.GetHeader().GetRevision())
						}
						return err
					})
				}
				time.Sleep(time.Minute)
				sentEarly, used := sent.Load(), in.Queue.Used()
				_, err := client.Txn(t.Context(), &pb.TxnRequest{}, grpc.UseCompressor(gzip.Name))
				close(kv.proceed)
				require.NoError(t, group.Wait())
				require.EqualValues(t, 5*proto.Size(request), used, "the largest request would not fit beside five")
				require.Less(t, sentEarly, in.Queue.Capacity()+puts*int64(in.WindowBytes))
				require.Equal(t, codes.Unimplemented, status.Code(err), "a small request passes the large ones")
				synctest.Wait()
				require.Zero(t, in.Queue.Used())
			})
		})
	}
}

func TestAStoppedSenderBlocksNoOther(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		in, arrived, done := newIntake(), make(chan struct{}), make(chan func())
		whole := in.Queue.Capacity()
		go func() {
			release, _ := in.Admit(t.Context(), whole, func() (int64, error) { <-arrived; return whole, nil })
			done <- release
		}()
		synctest.Wait()
		began := time.Now()
		release, err := in.Admit(t.Context(), whole, func() (int64, error) { return whole, nil })
		require.NoError(t, err)
		require.Equal(t, time.Second, time.Since(began))
		release()
		close(arrived)
		release = <-done
		require.Equal(t, whole, in.Queue.Used(), "it counts again once it has arrived")
		release()
		require.Zero(t, in.Queue.Used())
	})
}

// tests/api/e2e compares calls with no request, or with several, against etcd.
func TestAnOversizedRequestGetsTheErrorOfGRPC(t *testing.T) {
	requests := []any{&pb.PutRequest{Value: make([]byte, requestBytesMax)}}
	for _, compressor := range []string{encoding.Identity, gzip.Name} {
		t.Run(compressor, func(t *testing.T) { requireErrorOfGRPC(t, requests, grpc.UseCompressor(compressor)) })
	}
}

// requireErrorOfGRPC checks that a Put with the requests fails in the same way with and without an Intake.
func requireErrorOfGRPC(t *testing.T, requests []any, option grpc.CallOption) {
	t.Helper()
	var errs []string
	for _, in := range []*intake.Intake{nil, newIntake()} {
		conn := serve(t, in, &store{}, new(atomic.Int64))
		stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true}, "/etcdserverpb.KV/Put", option)
		require.NoError(t, err)
		for _, request := range requests {
			_ = stream.SendMsg(request) // RecvMsg returns the cause
		}
		require.NoError(t, stream.CloseSend())
		err = stream.RecvMsg(&pb.PutResponse{})
		require.Error(t, err)
		errs = append(errs, err.Error())
	}
	require.Equal(t, errs[0], errs[1])
}
