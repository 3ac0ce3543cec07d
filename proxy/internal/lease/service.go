package lease

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/internal/stage"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/rendezvous"
	"github.com/holdfastdb/holdfast/services/timing"
)

// RemovalTimeDefault is how long a lease-service instance may keep acknowledging keepalives without contact
// with the consensus tier. That tier sets the value. An owner that is in contact learns of any change within
// the same time.
const RemovalTimeDefault = rendezvous.RemovalTimeout

// Caller sends calls to the consensus tier. calls.Client implements it.
type Caller interface {
	Do(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error)
}

// Rights checks the permissions of clients. rights.Authorizer implements it.
type Rights interface {
	Permit(ctx context.Context, call *calls.Call) (*consensusv1.Credentials, error)
}

// Service serves the Lease calls that take more than one step.
type Service struct {
	instances *Instances
	topology  *topology.Follower
	caller    Caller
	rights    Rights
	removal   time.Duration
	log       *slog.Logger
}

// NewService returns a Service. removal is how long a cut-off lease-service may acknowledge keepalives,
// normally RemovalTimeDefault.
func NewService(
	instances *Instances, follower *topology.Follower, caller Caller, rights Rights, removal time.Duration, log *slog.Logger,
) *Service {
	return &Service{instances: instances, topology: follower, caller: caller, rights: rights, removal: removal, log: log}
}

// checksMax limits the attempts at one TimeToLive request.
const checksMax = 3

// TimeToLive combines the keys and granted TTL from the consensus tier with the remaining TTL from
// the owner. If the owner reports that the lease is gone, it queries the consensus tier again,
// because the lease and its keys still existed at the revision of the first response.
func (s *Service) TimeToLive(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	for range checksMax {
		if answer, err := s.timeToLive(ctx, call); answer != nil || err != nil {
			return answer, err
		}
	}
	return nil, status.Error(codes.Unavailable, "etcdserver: the lease was repeatedly revoked and granted during the request; retry")
}

// timeToLive makes one attempt. It returns nil, nil if the lease ended between the two queries.
func (s *Service) timeToLive(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	answer, err := s.caller.Do(ctx, call)
	if errors.Is(err, rpctypes.ErrGRPCTimeout) {
		return nil, timeoutError(s.topology)
	}
	if err != nil {
		return nil, err
	}
	const idField, ttlField protowire.Number = 2, 3
	encoded := answer.GetResponse() // its keys would take several times their size if they were decoded
	if !wire.EachBytes(encoded, func(protowire.Number, []byte) bool { return true }) {
		return nil, status.Error(codes.Internal, "proxy: malformed LeaseTimeToLive response from the consensus node")
	}
	if int64(wire.PeekVarint(encoded, ttlField)) == -1 {
		return answer, nil
	}
	ttl, err := s.remaining(ctx, int64(wire.PeekVarint(encoded, idField)))
	if err != nil || ttl == -1 {
		return nil, err
	}
	encoded = wire.SetVarint(encoded, ttlField, uint64(ttl))
	return &consensusv1.Answer{Response: encoded, Revision: answer.GetRevision()}, nil
}

// remaining returns a lease's remaining TTL in seconds from its owner, or -1 if the lease is gone.
func (s *Service) remaining(ctx context.Context, lease int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, s.topology.Timing().Of(2*timing.T))
	defer cancel()
	unreached := status.Error(codes.Unavailable, "etcdserver: the owner of the lease is not reachable")
	for {
		to, err := s.instances.owner(lease)
		if err != nil {
			return 0, unreached
		}
		if remaining := s.remainingAt(ctx, to, lease); remaining != nil {
			switch remaining.GetOutcome() { //nolint:exhaustive // other outcomes are retried
			case leasev1.Outcome_OUTCOME_RENEWED:
				return remaining.GetRemainingTtlS(), nil
			case leasev1.Outcome_OUTCOME_NOT_FOUND:
				return -1, nil
			}
		}
		if awaitOwner(ctx, to) != nil {
			return 0, unreached
		}
	}
}

func (s *Service) remainingAt(ctx context.Context, to instance, lease int64) *leasev1.Remaining {
	defer stage.Begin(ctx, stage.Stage{Name: stage.LeaseOwner, Instance: to.name})()
	route, err := s.instances.route(to)
	if err != nil {
		return nil
	}
	answer, err := route.remaining(ctx, lease)
	if err != nil {
		return nil
	}
	for _, remaining := range answer.GetRemaining() {
		if remaining.GetLease() == lease {
			return remaining
		}
	}
	return nil
}

func malformed(err error) error {
	return status.Error(codes.Internal, "grpc: error unmarshalling request: "+err.Error())
}
