package lease

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

const (
	// checksMax limits the attempts at one TimeToLive request.
	checksMax = 3
	// earlyFor is how long the owner's response may have waited for that of the node.
	earlyFor = timing.T / 2
)

// The fields of LeaseTimeToLiveRequest and LeaseTimeToLiveResponse.
const requestID, responseTTL protowire.Number = 1, 3

// TimeToLive returns the owner's answer if that is enough; see fromOwner. known is the least revision for its header.
//
// Otherwise it combines the keys and granted TTL from a linearizable read with the remaining TTL from
// the owner. It asks both at once, and the owner again unless both have found the same grant. If the owner
// then reports that the lease is gone, it queries the consensus tier again, because the lease and its keys
// still existed at the revision of the first response.
func (s *Service) TimeToLive(ctx context.Context, call *calls.Call, known int64) (*consensusv1.Answer, error) {
	if answer := s.fromOwner(ctx, call, known); answer != nil {
		return answer, nil
	}
	for range checksMax {
		if answer, err := s.timeToLive(ctx, call); answer != nil || err != nil {
			return answer, err
		}
	}
	return nil, status.Error(codes.Unavailable,
		"etcdserver: the lease was repeatedly revoked and granted during the request; retry")
}

// fromOwner answers without a node if the owner is certain that the lease exists, and otherwise returns nil. Only a
// node knows keys and users. A far owner is not asked alone, because it would take as long as the node, and
// twice as long if it is not certain.
func (s *Service) fromOwner(ctx context.Context, call *calls.Call, known int64) *consensusv1.Answer {
	table, lease := s.topology.Table(), int64(wire.PeekVarint(call.Request, requestID))
	if wire.TimeToLiveKeys(call.Request) || table.AuthVersion.Enabled() || !table.HasLeader() {
		return nil
	}
	to, err := s.instances.owner(lease)
	if err != nil {
		return nil
	}
	route, err := s.instances.route(to)
	if err != nil || !route.distance.near() {
		return nil
	}
	defer stage.Begin(ctx, stage.Stage{Name: stage.LeaseOwner, Instance: to.name})()
	chosen := route.chosen.Load()
	if chosen.path == (path{hopNone, table.Own}) {
		// The owner in this process answers from memory, and without a timeout it does so in this goroutine.
		ctx = context.WithoutCancel(ctx)
	} else {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, table.Timing.Of(suspectAfter))
		defer cancel()
	}
	request := to.remainingRequest(lease)
	request.WithoutRead = true
	response, err := chosen.remaining(ctx, s.instances.pool, request)
	if err != nil || len(response.GetRemaining()) != 1 || response.GetRemaining()[0].GetGrantedTtlS() == 0 {
		return nil
	}
	header := wire.Header{
		ClusterID: table.ClusterID, MemberID: cmp.Or(table.Node(table.Own).ID, table.Leader),
		Revision: max(known, response.GetRevision()), Term: s.topology.RaiseTerm(table.Term),
	}
	found := response.GetRemaining()[0]
	encoded := wire.TimeToLiveResponse(header, lease, found.GetRemainingTtlS(), found.GetGrantedTtlS())
	return &consensusv1.Answer{Response: encoded, Revision: header.Revision}
}

// timeToLive makes one attempt. It returns nil, nil if the lease ended between the two queries.
func (s *Service) timeToLive(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lease, began := int64(wire.PeekVarint(call.Request, requestID)), time.Now()
	early := make(chan *leasev1.Remaining, 1)
	to, noOwner := s.instances.owner(lease)
	if noOwner == nil {
		go func() { early <- s.remainingAt(ctx, to, lease) }()
	}
	answer, err := s.caller.Do(ctx, call)
	if errors.Is(err, rpctypes.ErrGRPCTimeout) {
		return nil, timeoutError(s.topology)
	}
	if err != nil {
		return nil, err
	}
	encoded := answer.GetResponse() // its keys would take several times their size if they were decoded
	if !wire.EachBytes(encoded, func(protowire.Number, []byte) bool { return true }) {
		return nil, status.Error(codes.Internal, "proxy: malformed LeaseTimeToLive response from the consensus node")
	}
	if int64(wire.PeekVarint(encoded, responseTTL)) == -1 {
		return answer, nil
	}
	bounded, cancelOwner := context.WithTimeout(ctx, s.topology.Timing().Of(2*timing.T))
	defer cancelOwner()
	var found *leasev1.Remaining
	if noOwner == nil && answer.GetGrantedSequence() != 0 && time.Since(began) < s.topology.Timing().Of(earlyFor) {
		found = awaitEarly(bounded, to, early)
	}
	ttl := found.GetRemainingTtlS()
	if found.GetOutcome() != leasev1.Outcome_OUTCOME_RENEWED || found.GetGrantedSequence() != answer.GetGrantedSequence() {
		if ttl, err = s.remaining(bounded, lease); err != nil || ttl == -1 {
			return nil, err
		}
	}
	encoded = wire.SetVarint(encoded, responseTTL, uint64(ttl))
	return &consensusv1.Answer{Response: encoded, Revision: answer.GetRevision()}, nil
}

// awaitEarly returns the response of an owner that was asked together with the node, or nil.
func awaitEarly(ctx context.Context, owner instance, early <-chan *leasev1.Remaining) *leasev1.Remaining {
	defer stage.Begin(ctx, stage.Stage{Name: stage.LeaseOwner, Instance: owner.name})()
	select {
	case found := <-early:
		return found
	case <-ctx.Done():
		return nil
	}
}

// remaining returns a lease's remaining TTL in seconds from its owner, or -1 if the lease is gone. It retries
// until ctx ends.
func (s *Service) remaining(ctx context.Context, lease int64) (int64, error) {
	unreached := status.Error(codes.Unavailable, "etcdserver: the owner of the lease is not reachable")
	for {
		to, err := s.instances.owner(lease)
		if err != nil {
			return 0, unreached
		}
		end := stage.Begin(ctx, stage.Stage{Name: stage.LeaseOwner, Instance: to.name})
		remaining := s.remainingAt(ctx, to, lease)
		end()
		switch remaining.GetOutcome() { //nolint:exhaustive // other outcomes are retried
		case leasev1.Outcome_OUTCOME_RENEWED:
			return remaining.GetRemainingTtlS(), nil
		case leasev1.Outcome_OUTCOME_NOT_FOUND:
			return -1, nil
		}
		if awaitOwner(ctx, to) != nil {
			return 0, unreached
		}
	}
}

// remainingAt asks one instance, and returns nil if it does not respond.
func (s *Service) remainingAt(ctx context.Context, to instance, lease int64) *leasev1.Remaining {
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
