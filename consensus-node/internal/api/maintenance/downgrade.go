package maintenance

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/version"
)

// errNoDowngrade is returned where etcd would start a downgrade.
var errNoDowngrade = status.Error(codes.Unimplemented,
	`holdfast: downgrade is not implemented: to roll back, restart each member with the earlier version; see "Versions" in docs/operations.md`)

// Downgrade matches etcd for invalid requests, for validating a target, and for cancelling when no
// downgrade is in progress. It never starts one.
func (s *Service) Downgrade(ctx context.Context, _ *consensusv1.Call, request *pb.DowngradeRequest) (proto.Message, error) {
	switch action := request.GetAction(); action {
	case pb.DowngradeRequest_VALIDATE, pb.DowngradeRequest_ENABLE:
		if err := checkDowngrade(request.GetVersion()); err != nil {
			return nil, err
		}
		if action == pb.DowngradeRequest_ENABLE {
			return nil, errNoDowngrade
		}
	case pb.DowngradeRequest_CANCEL:
	default:
		return nil, status.Error(codes.Unknown, "etcdserver: unknown method")
	}
	view, err := s.backend.LinearState(ctx)
	if err != nil {
		return nil, err
	}
	short := strings.TrimSuffix(version.ClusterAPI, ".0") // major and minor
	return &pb.DowngradeResponse{Header: s.backend.Header(view.KV.Revision()), Version: short}, nil
}

// checkDowngrade accepts only the previous minor version as a target, as etcd does.
func checkDowngrade(text string) error {
	if end := strings.IndexAny(text, "-+"); end > 0 { // ignore a pre-release or build suffix
		text = text[:end]
	}
	target, err := member.ParseVersion(text)
	if err != nil {
		return rpctypes.ErrGRPCWrongDowngradeVersionFormat
	}
	present, err := member.ParseVersion(version.ClusterAPI)
	if err != nil {
		return err
	}
	if target.Major != present.Major || target.Minor+1 != present.Minor {
		return rpctypes.ErrGRPCInvalidDowngradeTargetVersion
	}
	return nil
}
