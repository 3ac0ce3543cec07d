package history

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/services/access"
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
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server, logger := grpc.NewServer(), slog.New(slog.DiscardHandler)
	pb.RegisterKVServer(server, f)
	pb.RegisterWatchServer(server, f)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	client, err := (&connect.Flags{Endpoints: []string{listener.Addr().String()}}).Connect(logger)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return &Cluster{Client: client, Logger: logger}, keys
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
	for event, err := range c.Events(t.Context(), Query{Keys: Prefix("k"), Since: 1}) {
		require.NoError(t, err)
		got = append(got, string(event.GetKv().GetKey()))
	}
	require.Equal(t, want, got)
}

func TestPrefixes(t *testing.T) {
	require.Equal(t, access.Range{Key: "\x00", End: "\x00"}, Prefix(""))
	require.Equal(t, access.Range{Key: "a\x7f\xff", End: "a\x80"}, Prefix("a\x7f\xff"))
	require.Equal(t, access.Range{Key: "\xff", End: "\x00"}, Prefix("\xff"))
	require.Equal(t, Prefix("/a/"), narrow(Prefix(""), "/a/"))
	require.Equal(t, access.Range{Key: "/a/m", End: "/a/p"}, narrow(access.Range{Key: "/a/m", End: "/a/p"}, "/a/"))
}
