package lease

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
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
	// revoking counts the revokes in progress.
	revoking atomic.Int64
}

// NewService returns a Service. removal is how long a cut-off lease-service may acknowledge keepalives,
// normally RemovalTimeDefault.
func NewService(
	instances *Instances, follower *topology.Follower, caller Caller, rights Rights, removal time.Duration, log *slog.Logger,
) *Service {
	return &Service{instances: instances, topology: follower, caller: caller, rights: rights, removal: removal, log: log}
}

func malformed(err error) error {
	return status.Error(codes.Internal, "grpc: error unmarshalling request: "+err.Error())
}
