package follow_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Snapshot sends no data. Its error quotes the call's requirement of a leader.
func (*fakeSource) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	required := metadata.ValueFromIncomingContext(stream.Context(), rpctypes.MetadataRequireLeaderKey)
	return status.Errorf(codes.InvalidArgument, "requires a leader: %v", required)
}

// A snapshot that no quorum confirms can have writes that the cluster later discards. No copy may start from it.
func TestADownloadRequiresALeader(t *testing.T) {
	_, err := (&fakeSource{}).serve(t).Download(t.Context(), nil)
	require.ErrorContains(t, err, "requires a leader: [true]")
}
