package follow

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Fenced reports whether a promotion or a migration has stopped the source's writes. Holdfast says so in its changelog.
// etcd shows it only among its alarms.
func (s *Source) Fenced(ctx context.Context) (bool, error) {
	if changelog, err := s.identify(ctx); err != nil || changelog.Lineage != nil {
		return changelog.GetFenced(), err
	}
	list := &pb.AlarmRequest{Alarm: pb.AlarmType_CORRUPT}
	response, err := connect.Call(ctx, s.Logger, "read the source's alarms",
		pb.NewMaintenanceClient(s.Client).Alarm, list)
	if !slices.ContainsFunc(response.GetAlarms(), func(a *pb.AlarmMember) bool { return api.IsFence(a.GetMemberID()) }) {
		return false, err
	}
	return s.RefusesWrites(ctx)
}

// RefusesWrites reports whether a CORRUPT alarm stops a write that changes nothing. The list of alarms is not enough,
// because etcd before 3.6 stops enforcing one alarm when another is raised or disarmed.
func (s *Source) RefusesWrites(ctx context.Context) (bool, error) {
	nothing := &pb.DeleteRangeRequest{Key: []byte("holdfast"), RangeEnd: []byte("holdfast")} // an empty range
	_, err := connect.Call(ctx, s.Logger, "test the fence", pb.NewKVClient(s.Client).DeleteRange, nothing)
	if errors.Is(err, rpctypes.ErrGRPCCorrupt) {
		return true, nil
	}
	return false, err
}

// RefusesKeepAlives reports whether the source is known to refuse keepalives because it is fenced. It does not retry.
func (s *Source) RefusesKeepAlives(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, s.Client.Wait(timing.T))
	defer cancel()
	return errors.Is(KeepAlive(ctx, s.Client, 0), api.ErrFenced) // no lease has the ID 0
}

// KeepAlive sends one keepalive and waits for its response.
func KeepAlive(ctx context.Context, conn grpc.ClientConnInterface, id int64) error {
	ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
	defer cancel()
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the error
	_, err = stream.Recv()
	return err
}
