package wire_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

func TestEventKeysSkipsValuesThatLookLikeEvents(t *testing.T) {
	value, err := proto.Marshal(&pb.WatchResponse{Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: []byte("secret")}}}})
	require.NoError(t, err)
	keys := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
	revision := &feedv1.Revision{Revision: 2}
	for i, key := range keys {
		kv, err := proto.Marshal(&mvccpb.KeyValue{Key: key, Value: value})
		require.NoError(t, err)
		revision.Events = append(revision.Events, &feedv1.Event{Deleted: i == 1, Kv: kv, PreviousKv: value})
	}
	head := &wire.WatchHead{WatchID: 300, Fragment: true}
	for _, copiedMax := range []int{0, len(value)} {
		events := wire.EncodeEvents([]*feedv1.Revision{revision}, true, copiedMax, nil)
		require.Equal(t, keys, slices.Collect(events.AppendParts(wire.Parts{head.Append(nil)}, 0, 1).EventKeys))
		require.Equal(t, keys, slices.Collect(wire.Parts{events.Response(head)}.EventKeys))
	}
}
