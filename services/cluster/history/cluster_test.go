package history

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/api"
)

// flaky serves keys that revision 2 has written, and breaks each stream after a few of them. Each new watch
// gets further than the one before.
type flaky struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer

	kvs []*mvccpb.KeyValue
	// old makes it lack RangeStream, like etcd before 3.7.
	old     bool
	watches atomic.Int64
}

const keysPerStream = 40

var errBroken = status.Error(codes.Unavailable, "the stream broke")

func (f *flaky) from(key []byte) []*mvccpb.KeyValue {
	for i, kv := range f.kvs {
		if string(kv.GetKey()) >= string(key) {
			return f.kvs[i:]
		}
	}
	return nil
}

func (f *flaky) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	rest := f.from(r.GetKey())
	n := min(len(rest), int(r.GetLimit()))
	return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 2}, Kvs: rest[:n], More: n < len(rest)}, nil
}

func (f *flaky) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	if f.old {
		return f.UnimplementedKVServer.RangeStream(r, stream)
	}
	rest := f.from(r.GetKey())
	err := stream.Send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: rest[:min(len(rest), keysPerStream)]}})
	if len(rest) > keysPerStream {
		return errBroken
	}
	return err
}

func (f *flaky) Watch(stream pb.Watch_WatchServer) error {
	for i, kv := range f.kvs[:min(len(f.kvs), keysPerStream*int(f.watches.Add(1)))] {
		if err := stream.Send(&pb.WatchResponse{Events: []*mvccpb.Event{{Kv: kv}}, Fragment: i < len(f.kvs)-1}); err != nil {
			return err
		}
	}
	return errBroken
}

// serve returns a client of the server, and the server's keys.
func serve(t *testing.T, f *flaky) (_ *Cluster, keys []string) {
	t.Helper()
	for i := range 100 {
		keys = append(keys, fmt.Sprintf("k%03d", i))
		f.kvs = append(f.kvs, &mvccpb.KeyValue{Key: []byte(keys[i]), ModRevision: 2})
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, f)
	pb.RegisterWatchServer(server, f)
	return dial(t, server), keys
}

// dial starts a server and returns a client of it.
func dial(t *testing.T, server *grpc.Server) *Cluster {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	client, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return &Cluster{Conn: client, Retry: retry}
}

func retry(ctx context.Context, _ string, attempt func(context.Context) error) error {
	for {
		if err := attempt(ctx); !errors.Is(err, errBroken) {
			return err
		}
	}
}

func TestScanReturnsEachKeyOnce(t *testing.T) {
	for _, old := range []bool{false, true} {
		c, want := serve(t, &flaky{old: old})
		var got []string
		require.NoError(t, c.Scan(t.Context(), Prefix("k"), 2, func(kv *mvccpb.KeyValue) bool {
			got = append(got, string(kv.GetKey()))
			return true
		}))
		require.Equal(t, want, got, "without RangeStream: %v", old)
	}
}

func TestEventsContinueWithinARevision(t *testing.T) {
	c, want := serve(t, &flaky{})
	var got []string
	for event, err := range c.Events(t.Context(), Query{Keys: Prefix("k"), Since: 1, Until: 2}) {
		require.NoError(t, err)
		got = append(got, string(event.GetKv().GetKey()))
	}
	require.Equal(t, want, got)
}

func TestPrefixes(t *testing.T) {
	require.Equal(t, api.Range{Key: "\x00", End: "\x00"}, Prefix(""))
	require.Equal(t, api.Range{Key: "a\x7f\xff", End: "a\x80"}, Prefix("a\x7f\xff"))
	require.Equal(t, api.Range{Key: "\xff", End: "\x00"}, Prefix("\xff"))
	require.Equal(t, Prefix("/a/"), narrow(Prefix(""), "/a/"))
	require.Equal(t, api.Range{Key: "/a/m", End: "/a/p"}, narrow(api.Range{Key: "/a/m", End: "/a/p"}, "/a/"))
}

// hasty is an etcd at revision 3 that sends a progress response before a watch has caught up.
type hasty struct {
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedWatchServer
	member *pb.StatusResponse
}

func (h hasty) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return h.member, nil
}

func (hasty) Watch(stream pb.Watch_WatchServer) error {
	if request, err := stream.Recv(); err != nil || request.GetCreateRequest().GetFragment() {
		return errors.New("fragments cost etcd quadratic time")
	}
	header := &pb.ResponseHeader{Revision: 3}
	put := func(key string, revision int64) error {
		event := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte(key), ModRevision: revision}}
		return stream.Send(&pb.WatchResponse{Header: header, Events: []*mvccpb.Event{event}})
	}
	return errors.Join(stream.Send(&pb.WatchResponse{Header: header}), put("k", 2), put("other", 3))
}

func TestAnEarlyProgressResponseEndsNoSearch(t *testing.T) {
	for _, member := range []*pb.StatusResponse{
		{Version: "3.4.23"},
		{Version: "3.5.12"},
		{Version: "unknown"},
		{Version: "3.6.0", Header: &pb.ResponseHeader{MemberId: 2}}, // another member serves the watch
	} {
		server := grpc.NewServer()
		pb.RegisterMaintenanceServer(server, hasty{member: member})
		pb.RegisterWatchServer(server, hasty{})
		var got []string
		q := Query{Keys: Prefix("k"), Since: 1, Until: 3}
		require.NoError(t, dial(t, server).search(t.Context(), q, func(event *mvccpb.Event) bool {
			got = append(got, string(event.GetKv().GetKey()))
			return true
		}))
		require.Equal(t, []string{"k"}, got, member.GetVersion())
	}
}

func TestAChangeWithMissingEventsIsAnError(t *testing.T) {
	c, keys := serve(t, &flaky{})
	part := Part{Prefix("k"), Change{Revision: 2, Created: int64(len(keys) + 1)}}
	var last error
	for _, err := range part.Events(t.Context(), c) {
		last = err
	}
	require.ErrorContains(t, last, "the history is incomplete")
}
