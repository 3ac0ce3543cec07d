package app_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

func TestAuthIsOff(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(1)
		r.ready()
		auth := pb.NewAuthClient(r.client)
		_, err := auth.AuthEnable(t.Context(), &pb.AuthEnableRequest{})
		require.Equal(t, codes.Unimplemented, status.Code(err))

		// That it is off needs nobody's word.
		r.world.update(func(t *consensusv1.Topology) { t.Leader, t.Term = 0, 3 })
		require.Eventually(t, func() bool { // until the proxy has the new topology, it asks the node
			_, err = auth.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "alice", Password: "secret"})
			return status.Code(err) != codes.Unimplemented
		}, 10*time.Second, time.Millisecond)
		require.Equal(t, rpctypes.ErrGRPCAuthNotEnabled.Error(), err.Error())
		noText := &pb.PutRequest{Key: []byte{0xff}} // a name that is not UTF-8
		err = r.client.Invoke(t.Context(), "/etcdserverpb.Auth/Authenticate", noText, &pb.AuthenticateResponse{})
		require.Equal(t, codes.Internal, status.Code(err))
	})
}
