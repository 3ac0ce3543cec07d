package strict

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
)

func TestTheDefaultCodecAcceptsOnlyOrdinaryBytes(t *testing.T) {
	decode := func(data string) error {
		return encoding.GetCodecV2("proto").Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, &pb.RangeResponse{})
	}
	const header, count, zeroCount = "\x0a\x02\x18\x05", "\x20\x01", "\x20\x00"
	require.NoError(t, decode(header+count))
	for _, data := range []string{header + count + header, count + header, header + zeroCount} {
		require.Panics(t, func() { _ = decode(data) }, "%x", data)
	}
}

func TestNotificationsMustBeAskedFor(t *testing.T) {
	s := &watchStream{periodic: map[int64]bool{}}
	for id, periodic := range []bool{false, true} {
		create := &pb.WatchCreateRequest{ProgressNotify: periodic}
		s.record(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
		require.NoError(t, s.check(&pb.WatchResponse{WatchId: int64(id), Created: true}))
	}
	require.Error(t, s.check(&pb.WatchResponse{WatchId: 0}))
	require.NoError(t, s.check(&pb.WatchResponse{WatchId: 1}))
	require.Error(t, s.check(&pb.WatchResponse{WatchId: -1}))
	s.record(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{}})
	require.NoError(t, s.check(&pb.WatchResponse{WatchId: -1}))
}
