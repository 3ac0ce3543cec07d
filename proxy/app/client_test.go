package app_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestInProcessClient(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(1)
		r.addHub("hub")
		r.ready()
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		kv := pb.NewKVClient(r.proxy.Client())

		watch, err := pb.NewWatchClient(r.proxy.Client()).Watch(ctx)
		require.NoError(t, err)
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}
		require.NoError(t, watch.Send(&pb.WatchRequest{RequestUnion: create}))
		created, err := watch.Recv()
		require.NoError(t, err)
		require.True(t, created.GetCreated())

		put, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("v")})
		require.NoError(t, err)
		events, err := watch.Recv()
		require.NoError(t, err)
		require.Equal(t, put.GetHeader().GetRevision(), events.GetEvents()[0].GetKv().GetModRevision())
		require.Equal(t, "v", string(events.GetEvents()[0].GetKv().GetValue()))

		tooLarge := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 3<<20)}
		_, err = kv.Put(ctx, tooLarge)
		_, overNetwork := pb.NewKVClient(r.client).Put(ctx, tooLarge)
		require.Equal(t, codes.ResourceExhausted, status.Code(err))
		require.EqualError(t, err, overNetwork.Error())
	})
}
