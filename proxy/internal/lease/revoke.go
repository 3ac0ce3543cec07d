package lease

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// askAgain is the interval between attempts to reach an owner.
const askAgain = 50 * time.Millisecond

// stopMargin is the time that an owner gets, beyond the removal time (see RemovalTimeDefault), to answer a
// request to block renewals. A new owner waits for the removal time from when it learned of the membership
// change, and then for its next timer tick.
const stopMargin = timing.T / 2

// revokeMargin is added to the maximum revoke duration sent to the owner, to allow for calls that
// end slightly late and for clock drift.
const revokeMargin = timing.T

// revoking is the state of one revoke in progress.
type revoking struct {
	service *Service
	call    *calls.Call
	lease   int64
	// ticket identifies this revoke to the owner, which receives it again if a response was lost.
	ticket uint64
	// stopped is the instance most recently asked to block renewals, or nil. epoch is the latest epoch of the
	// lease-service membership in which renewals are known to be blocked.
	stopped *instance
	epoch   uint64
	// confirmed is set once an owner has confirmed a block.
	confirmed bool
	// granted distinguishes the blocked lease from a later lease with the same ID. It is 0 if
	// unknown.
	granted uint64
	// missed is set if an owner that may be alive could not be reached.
	missed bool
}

// Revoke blocks renewals at the owner, revokes the lease, and notifies the owner if the revoke had
// no effect. call is the client's call, of class Write.
//
// If the owner proves that the lease does not exist, it is not revoked, so that a lease granted in
// the meantime cannot end without its owner's knowledge. The consensus tier is asked to revoke
// lease 0 instead, which never exists. It returns etcd's "requested lease not found", or any error
// that precedes the lease lookup, such as an alarm.
//
// Only the lease that the owner blocked is revoked, never a later lease with the same ID, whose
// keepalives the owner still acknowledges. If such a lease exists and the owner did not know of it
// yet, Revoke starts over. It also does so if the lease-service membership changes between the block
// and the proposal, because a new owner would have no block.
func (s *Service) Revoke(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	var request pb.LeaseRevokeRequest
	if err := proto.Unmarshal(call.Request, &request); err != nil {
		return nil, malformed(err)
	}
	s.revoking.Add(1)
	defer s.revoking.Add(-1)
	for end := time.Now().Add(s.topology.Timing().Request()); ; {
		answer, err := s.revoke(ctx, &revoking{service: s, call: call, lease: request.GetID(), ticket: rand.Uint64()})
		switch {
		case status.Code(err) != codes.Aborted:
			return answer, err
		case time.Now().After(end):
			return nil, rpctypes.ErrGRPCTimeout
		}
		if ended := clock.Pause(ctx, askAgain); ended != nil {
			return nil, status.FromContextError(ended).Err()
		}
	}
}

// revoke makes one attempt. It returns code Aborted if the blocked lease is gone and another lease
// has its ID, or if the lease may have moved since it was blocked.
func (s *Service) revoke(ctx context.Context, r *revoking) (*consensusv1.Answer, error) {
	if answer, err := r.atLeader(ctx); answer != nil || err != nil {
		return r.conclude(ctx, answer, err)
	}
	switch err := r.stop(ctx); {
	case errors.Is(err, errAbsent):
		none := *r.call
		none.Request = nil
		return s.caller.Do(ctx, &none)
	case err != nil:
		r.resume()
		return nil, err
	}
	call := *r.call
	if r.confirmed {
		call.BlockedEpoch = r.epoch
	}
	if r.granted != 0 {
		request, err := proto.Marshal(&consensusv1.LeaseRevoke{Id: r.lease, GrantedSequence: r.granted})
		if err != nil {
			return nil, status.Error(codes.Internal, "proxy: cannot encode the lease revocation: "+err.Error())
		}
		call.Request = request
	}
	answer, err := s.caller.Do(ctx, &call)
	return r.conclude(ctx, answer, err)
}

// conclude returns the result of the revoke once no owner acknowledges keepalives of a lease that is gone. It ends the
// block if the revoke had no effect.
func (r *revoking) conclude(ctx context.Context, answer *consensusv1.Answer, err error) (*consensusv1.Answer, error) {
	switch {
	case r.missed && (err == nil || status.Code(err) == codes.NotFound): // this revoke or a concurrent one succeeded
		if err != nil {
			r.resume()
		}
		// Other proxies may still reach the owner, which may not know of the revoke. Waiting for the removal
		// time is enough: a heartbeat that the leader confirms after the revoke lets the owner acknowledge
		// keepalives only once its lease table has caught up, and an earlier heartbeat is valid for at most
		// that time.
		if ended := clock.Pause(ctx, r.service.removal); ended != nil {
			return nil, status.FromContextError(ended).Err()
		}
	case err == nil:
		r.follow(ctx, answer.GetLeaseEpoch())
	case settled(err):
		r.resume()
	}
	return answer, err
}

// follow runs after a revoke that was applied in the given epoch of the lease-service membership or an
// earlier one. If renewals were blocked in an older epoch, the lease may have moved, and its new owner may
// not know yet that it is gone. The leader prevents that, except in the cases in lease-service/DESIGN.md.
// follow blocks renewals there too before the client gets its response. The resume that it then sends lifts
// the block as soon as that owner's table has caught up. follow gives up after the removal time, by which
// the owner has caught up anyway.
func (r *revoking) follow(ctx context.Context, epoch uint64) {
	ctx, cancel := context.WithTimeout(ctx, r.service.removal)
	defer cancel()
	for r.epoch < epoch && ctx.Err() == nil {
		if r.stop(ctx) != nil {
			return // the owner does not know the lease
		}
		r.resume()
		if r.epoch < epoch {
			_ = clock.Pause(ctx, askAgain) // the loop checks ctx
		}
	}
}

// settled reports whether err guarantees that the revoke did not happen and is not in progress: it
// was refused or found no lease. After an ambiguous error the block on renewals stays in place until the
// owner resolves it itself.
func settled(err error) bool {
	switch status.Code(err) {
	case codes.NotFound, codes.Aborted, codes.ResourceExhausted, codes.DataLoss, codes.FailedPrecondition, codes.InvalidArgument,
		codes.PermissionDenied, codes.Unauthenticated, codes.Unimplemented:
		return true
	case codes.Unavailable:
		return status.Convert(err).Message() == rpctypes.ErrorDesc(rpctypes.ErrGRPCNoLeader)
	case codes.Unknown: // the Caller had no capacity, which it reports with the same code as etcd's server
		return status.Convert(err).Message() == rpctypes.ErrTooManyRequests.Error()
	default:
		return false
	}
}

// errAbsent means that the owner proved with a read that the lease does not exist. No renewals were
// blocked.
var errAbsent = errors.New("lease: no such lease")

// stop asks the owner to block renewals of the lease. It returns nil once the owner has agreed, if
// there is no owner, or if the owner could not be reached (r.missed). Otherwise it returns
// errAbsent or the error of the client's context.
func (r *revoking) stop(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, r.service.removal+r.service.topology.Timing().Of(stopMargin))
	defer cancel()
	for {
		epoch := r.service.topology.Table().LeaseMembership.GetEpoch()
		to, err := r.service.instances.owner(r.lease)
		if errors.Is(err, errNoInstance) {
			r.epoch = max(r.epoch, epoch)
			return nil
		}
		switch r.stopAt(bounded, to) {
		case leasev1.Outcome_OUTCOME_DONE:
			return nil
		case leasev1.Outcome_OUTCOME_NOT_FOUND:
			return errAbsent
		case leasev1.Outcome_OUTCOME_UNSPECIFIED, leasev1.Outcome_OUTCOME_RENEWED, leasev1.Outcome_OUTCOME_NOT_OWNER,
			leasev1.Outcome_OUTCOME_UNAVAILABLE:
		}
		if awaitOwner(bounded, to) == nil {
			continue
		}
		if err := ctx.Err(); err != nil {
			return status.FromContextError(err).Err()
		}
		r.missed = true
		r.service.log.Warn("lease-service that owns the lease did not confirm blocking its renewals; revoking anyway", "lease", r.lease, "owner", to.name)
		return nil
	}
}

// awaitOwner pauses before an owner that has not answered is asked again. It fails if ctx ends.
func awaitOwner(ctx context.Context, owner instance) error {
	defer stage.Begin(ctx, stage.Stage{Name: stage.LeaseOwner, Instance: owner.name})()
	return clock.Pause(ctx, askAgain)
}

// stopAt asks one instance to block renewals.
func (r *revoking) stopAt(ctx context.Context, to instance) leasev1.Outcome {
	defer stage.Begin(ctx, stage.Stage{Name: stage.LeaseOwner, Instance: to.name})()
	stream, err := r.service.instances.stream(to)
	if err != nil {
		return leasev1.Outcome_OUTCOME_UNAVAILABLE
	}
	// Record the instance whatever the outcome, because it may have received the request.
	r.stopped = &to
	answered := make(verdict, 1)
	id, err := stream.Go(r.stopRequest(), keepAliveBytes, answered)
	if err != nil {
		return leasev1.Outcome_OUTCOME_UNAVAILABLE
	}
	select {
	case answer := <-answered:
		if answer.GetOutcome() == leasev1.Outcome_OUTCOME_DONE {
			r.epoch = max(r.epoch, answer.GetEpoch())
			r.confirmed, r.granted = true, answer.GetGrantedSequence()
		}
		if answer.GetOutcome() == leasev1.Outcome_OUTCOME_NOT_OWNER {
			r.service.topology.ObserveLeaseMembership(answer.GetLeaseMembership())
		}
		return answer.GetOutcome()
	case <-ctx.Done():
		stream.Cancel(id)
		return leasev1.Outcome_OUTCOME_UNAVAILABLE
	}
}

// stopRequest returns the request to block renewals.
func (r *revoking) stopRequest() *leasev1.KeepAlive {
	// The proxy waits at most the removal time plus the margin for the response, and then starts
	// the revoke call.
	model := r.service.topology.Timing()
	succeeds := r.service.removal + model.Request() + model.Of(stopMargin+revokeMargin)
	return &leasev1.KeepAlive{
		Lease: r.lease, Ask: leasev1.Ask_ASK_STOP, Ticket: r.ticket, SpanContext: r.call.SpanContext,
		RevokeMs: uint32(succeeds.Milliseconds()),
	}
}

// resume notifies the instance that blocked renewals that the revoke had no effect. If the message
// is lost, the instance finds out by itself later.
func (r *revoking) resume() {
	if r.stopped == nil {
		return
	}
	stream, err := r.service.instances.stream(*r.stopped)
	if err != nil {
		return
	}
	_, _ = stream.Go(&leasev1.KeepAlive{Lease: r.lease, Ask: leasev1.Ask_ASK_RESUME, Ticket: r.ticket}, keepAliveBytes, make(verdict, 1))
}

// verdict receives one response, or nil if the stream ended. Its capacity must be 1.
type verdict chan *leasev1.KeepAliveAnswer

// Done implements batch.Waiter.
func (v verdict) Done(answer *leasev1.KeepAliveAnswer, _ error) { v <- answer }
