package unmarshal

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// FuzzPut: what it decodes, it decodes as protobuf does; what protobuf refuses, it does not decode.
func FuzzPut(f *testing.F) {
	for _, req := range []*pb.PutRequest{
		{},
		{Key: []byte("k")},
		{Key: []byte("k"), Value: []byte("v"), Lease: 7},
		{Lease: -1, PrevKv: true},
		{Key: []byte("k"), IgnoreValue: true, IgnoreLease: true},
	} {
		data, err := proto.Marshal(req)
		require.NoError(f, err)
		f.Add(data)
		f.Add(append(data, 0x50, 0x01)) // an unknown field
		f.Add(append(data, data...))    // the last one counts
		f.Add(append(data, 0x0a, 0x05, 'x'))
		f.Add(append(data, 0x08, 0x01)) // the key as a number
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		got, want := &pb.PutRequest{}, &pb.PutRequest{}
		fresh, err := NewPut(data)
		require.Equal(t, proto.Unmarshal(data, want), err)
		require.True(t, proto.Equal(want, fresh), "%x: want %v, got %v", data, want, fresh)
		if !decodePut(data, got) {
			return
		}
		require.NoError(t, proto.Unmarshal(data, want))
		require.True(t, proto.Equal(want, got), "%x: want %v, got %v", data, want, got)
	})
}

// FuzzRange is the same for ranges.
func FuzzRange(f *testing.F) {
	for _, req := range []*pb.RangeRequest{
		{},
		{Key: []byte("k"), Serializable: true},
		{Key: []byte("k"), RangeEnd: []byte("l"), Limit: 7, Revision: -1, KeysOnly: true, CountOnly: true},
		{SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_VALUE},
		{Key: []byte("k"), MinModRevision: 5},
	} {
		data, err := proto.Marshal(req)
		require.NoError(f, err)
		f.Add(data)
		f.Add(append(data, data...))
		f.Add(append(data, 0x28, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01)) // an order that needs more than 32 bits
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		got, want := &pb.RangeRequest{}, &pb.RangeRequest{}
		if !decodeRange(data, got) {
			return
		}
		require.NoError(t, proto.Unmarshal(data, want))
		require.True(t, proto.Equal(want, got), "%x: want %v, got %v", data, want, got)
	})
}

func TestRangeKnowsWhatClientsSend(t *testing.T) {
	t.Parallel()
	want := &pb.RangeRequest{
		Key: []byte("k"), RangeEnd: []byte("l"), Limit: 5, Revision: 6, SortOrder: pb.RangeRequest_ASCEND, SortTarget: pb.RangeRequest_MOD,
		Serializable: true, KeysOnly: true, CountOnly: true,
	}
	data, err := proto.Marshal(want)
	require.NoError(t, err)
	got := &pb.RangeRequest{}
	require.True(t, decodeRange(data, got))
	require.True(t, proto.Equal(want, got))
}

func TestPutKnowsWhatClientsSend(t *testing.T) {
	t.Parallel()
	want := &pb.PutRequest{Key: []byte("k"), Value: []byte("v"), Lease: 5, PrevKv: true, IgnoreValue: true, IgnoreLease: true}
	data, err := proto.Marshal(want)
	require.NoError(t, err)
	got := &pb.PutRequest{}
	require.True(t, decodePut(data, got))
	require.True(t, proto.Equal(want, got))
}
