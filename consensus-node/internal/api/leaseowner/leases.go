package leaseowner

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// ExpireLeases proposes the revocations that a lease-service instance decided on. It splits them into Raft
// entries by key count, because a large entry delays all other writes.
func (c *Coordinator) ExpireLeases(ctx context.Context, request *consensusv1.ExpireLeasesRequest) (*consensusv1.ExpireLeasesResponse, error) {
	view, err := c.backend.Node.Current()
	if err != nil {
		return nil, c.backend.MapError(ctx, "ExpireLeases", err)
	}
	pieces := splitExpiries(request.GetIds(), view.Leases.KeysUpTo)
	response := &consensusv1.ExpireLeasesResponse{Keys: tracedKeys(view.Leases, request)}
	view.Release()
	for _, ids := range pieces {
		// An error also hides the outcomes of earlier pieces, so the owner retries all of them.
		answer, err := c.expireLeases(ctx, request, ids)
		if err != nil {
			return nil, err
		}
		response.Sequence, response.Outcomes = answer.GetSequence(), append(response.GetOutcomes(), answer.GetOutcomes()...)
		if request.GetTraced() > 0 {
			response.Revisions = append(response.Revisions, answer.GetRevisions()...)
		}
	}
	return response, nil
}

// expiredKeysMax limits the keys that one entry deletes, unless a single lease has more. A lease
// without keys counts as one key.
const expiredKeysMax = 1024

// splitExpiries splits leases into one piece per entry. keys counts a lease's keys up to a limit.
func splitExpiries(ids []int64, keys func(id int64, most int) int) (pieces [][]int64) {
	begin, sum := 0, 0
	for i, id := range ids {
		n := max(keys(id, expiredKeysMax), 1)
		if sum+n > expiredKeysMax && i > begin {
			pieces = append(pieces, ids[begin:i])
			begin, sum = i, 0
		}
		sum += n
	}
	return append(pieces, ids[begin:])
}

func (c *Coordinator) expireLeases(
	ctx context.Context, request *consensusv1.ExpireLeasesRequest, ids []int64,
) (*consensusv1.ExpireLeasesResponse, error) {
	command := &journalv1.Command{Command: &journalv1.Command_LeaseExpire{LeaseExpire: &journalv1.LeaseExpire{
		Ids: ids, Epoch: request.GetEpoch(), Name: request.GetName(), Incarnation: request.GetIncarnation(),
		DecidedSequence: request.GetDecidedSequence(),
	}}}
	span := c.startOwnerSpan(ctx, "holdfast.consensus/expire", len(ids))
	if span != nil {
		command.SpanContext = backend.EncodeSpan(span)
	}
	keys := c.auditedKeys(ids)
	outcome, err := c.backend.ProposeAsLeader(ctx, "lease", command)
	c.auditExpiries(ids, keys, outcome, err)
	if span != nil {
		outcome.Err = err
		backend.EndSpan(span, outcome)
	}
	if err != nil {
		return nil, err
	}
	response, ok := outcome.Response.(*consensusv1.ExpireLeasesResponse)
	if !ok {
		return nil, status.Error(codes.Internal, "apply returned no result for the expiry")
	}
	return response, nil
}

// startOwnerSpan starts a child of the lease-service's span, or returns nil if it is not sampled.
func (c *Coordinator) startOwnerSpan(ctx context.Context, name string, leases int) trace.Span {
	parent := trace.SpanContextFromContext(telemetry.Incoming(ctx))
	if !parent.IsSampled() {
		return nil
	}
	_, span := c.backend.Tracer.Start(trace.ContextWithRemoteSpanContext(context.Background(), parent), name, //nolint:spancheck // the caller ends it
		trace.WithSpanKind(trace.SpanKindServer),
		trace.WithAttributes(telemetry.RPCAttributes("")...), trace.WithAttributes(attribute.Int("holdfast.lease.count", leases)))
	return span //nolint:spancheck // as above
}

// CheckpointLeases records or clears the remaining TTL of leases.
func (c *Coordinator) CheckpointLeases(
	ctx context.Context, request *consensusv1.CheckpointLeasesRequest,
) (*consensusv1.CheckpointLeasesResponse, error) {
	outcome, err := c.backend.ProposeAsLeader(ctx, "lease", &journalv1.Command{Command: &journalv1.Command_LeaseCheckpoint{
		LeaseCheckpoint: &journalv1.LeaseCheckpoints{
			Checkpoints: request.GetCheckpoints(), Epoch: request.GetEpoch(), Name: request.GetName(), Incarnation: request.GetIncarnation(),
			DecidedSequence: request.GetDecidedSequence(),
		},
	}})
	if err != nil {
		return nil, err
	}
	response, ok := outcome.Response.(*consensusv1.CheckpointLeasesResponse)
	if !ok {
		return nil, status.Error(codes.Internal, "apply returned no result for the checkpoint")
	}
	c.tracker.observeCurrent(c.backend.Node, true)
	return response, nil
}

// ReadLeases returns the TTLs of the given leases, 0 for a missing one. The read is linearizable.
func (c *Coordinator) ReadLeases(ctx context.Context, request *consensusv1.ReadLeasesRequest) (*consensusv1.ReadLeasesResponse, error) {
	view, err := c.backend.LinearState(ctx)
	if err != nil {
		return nil, c.backend.MapError(ctx, "ReadLeases", err)
	}
	response := &consensusv1.ReadLeasesResponse{Sequence: view.Leases.Sequence(), TtlS: make([]int64, len(request.GetIds()))}
	for i, id := range request.GetIds() {
		if lease, ok := view.Leases.Get(id); ok {
			response.TtlS[i] = lease.TTLS
		}
	}
	return response, nil
}

// leasePageMax limits the leases in one page of the lease table.
const leasePageMax = 10_000

// LeaseTable returns one page of the lease table.
func (c *Coordinator) LeaseTable(ctx context.Context, request *consensusv1.LeaseTableRequest) (*consensusv1.LeaseTableResponse, error) {
	if request.GetLeaderOnly() && !c.backend.Leads() {
		return nil, c.backend.NotLeader()
	}
	view, err := c.backend.Node.AtLeaseSequence(ctx, request.GetMinSequence())
	if err != nil {
		return nil, c.backend.MapError(ctx, "LeaseTable", err)
	}
	defer view.Release()
	limit := min(int(request.GetLimit()), leasePageMax)
	if limit <= 0 {
		limit = leasePageMax
	}
	c.tracker.observe(view.Leases, c.backend.Raft.Status().Leader != 0)
	return c.tracker.page(view.Leases, request.GetAfterId(), limit), nil
}
