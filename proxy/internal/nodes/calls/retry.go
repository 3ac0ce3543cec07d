package calls

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/access"
	"github.com/holdfastdb/holdfast/services/fair"
)

// Do performs the call, retrying where that is safe. The error is a gRPC status with etcd's text,
// whether it comes from the node or the proxy.
func (c *Client) Do(ctx context.Context, call *Call) (*consensusv1.Answer, error) {
	a := c.begin(ctx, call)
	defer a.admission.release()
	for {
		table, changed := c.config.Topology.Changed()
		answer, outcome := a.try(table)
		a.admission.attempted(outcome)
		switch {
		case outcome == expired, a.notAdmitted():
			return nil, a.overtime(table)
		case outcome == routing.Lost && call.NoServerTimeout:
			a.idle = time.Now() // the node may have been working on the call until now
		}
		step := routing.Next(call.Class, outcome, a.count, a.hint != 0)
		switch {
		case step.Err != nil:
			return nil, step.Err
		case !step.Again && answer.GetCode() != 0:
			return nil, status.Error(codes.Code(answer.GetCode()), answer.GetMessage())
		case !step.Again:
			return answer, nil
		case call.RequireLeader && call.Class != routing.Serializable && !table.HasLeader():
			return nil, rpctypes.ErrGRPCNoLeader
		}
		if !a.wait(step.After, changed) {
			return nil, a.overtime(table)
		}
	}
}

// expired is an additional routing.Outcome: the call has timed out.
const expired routing.Outcome = math.MaxUint8

// attempts is the retry state of one call. Waiting for capacity is left to admission, and giving up on a node to failover.
type attempts struct {
	client *Client
	call   *Call
	ctx    context.Context // lives as long as the call
	began  time.Time
	// over is the call's deadline, unless its context ends earlier.
	over time.Time
	// idle is the time since which no node is known to be working on the call. A refusal does not
	// count as work.
	idle time.Time

	// class starts as the call's class. Spread (a linearizable read at any voter) becomes Linearizable when
	// the call is sent to the leader.
	class     routing.Class
	count     int
	admission admission
	// hint is the leader that the last node named, and avoid the endpoint that failed last.
	hint  uint64
	avoid string
	// leader is the first leader seen, used later to detect that it was lost.
	leader uint64
	// checked is set once a node has validated the request.
	checked bool
}

func (c *Client) begin(ctx context.Context, call *Call) attempts {
	now, timeout := call.Began, c.config.Timeout
	if now.IsZero() {
		now = time.Now()
	}
	if call.NoServerTimeout {
		timeout = noTimeout
	}
	return attempts{client: c, call: call, ctx: ctx, began: now, over: now.Add(timeout), idle: now, class: call.Class}
}

// try makes one attempt.
func (a *attempts) try(table *routing.Table) (*consensusv1.Answer, routing.Outcome) {
	a.count++
	if a.leader == 0 {
		a.leader = table.Leader
	}
	hint := a.hint
	a.hint = 0
	if only := a.call.only; only != "" {
		if !slices.Contains(table.Followers(), only) {
			return nil, routing.NotSent
		}
		return a.ask(only, table)
	}
	if endpoint := a.client.preferred(a.call, table, a.call.Large); endpoint != "" && a.count == 1 {
		if a.class == routing.Linearizable {
			a.class = routing.Spread
		}
		return a.ask(endpoint, table)
	}
	return a.tryByClass(table, hint)
}

// tryByClass makes the attempt at a voter.
func (a *attempts) tryByClass(table *routing.Table, hint uint64) (*consensusv1.Answer, routing.Outcome) {
	endpoint, ok := table.Route(a.class, hint, a.avoid)
	if a.class == routing.Spread {
		leader := endpoint
		if readers := table.Readers(); a.count == 1 && len(readers) > 0 {
			endpoint = readers[rand.N(len(readers))]
		}
		if endpoint == leader || a.client.lag.lagging(endpoint) {
			a.class, endpoint = routing.Linearizable, leader
		}
	}
	if a.class == routing.Serializable && a.count == 1 && a.client.lag.lagging(endpoint) {
		endpoint, ok = table.Route(a.class, 0, endpoint)
	}
	if !ok {
		return a.check(table)
	}
	return a.ask(endpoint, table)
}

// ask makes the attempt at one endpoint.
func (a *attempts) ask(endpoint string, table *routing.Table) (*consensusv1.Answer, routing.Outcome) {
	node := a.client.node(endpoint)
	transport, err := node.transport(a.call.Large)
	if err != nil {
		a.avoid = endpoint
		return nil, routing.NotSent
	}
	w := a.client.waiters.Get().(*waiter) //nolint:forcetypeassert // the pool holds nothing else
	known := a.client.config.Topology.Position()
	id, err := a.send(node, transport, endpoint, w)
	if err != nil {
		a.client.waiters.Put(w)
		a.avoid = endpoint
		return nil, outcomeOf(err)
	}
	r, outcome := a.await(w, transport, id, endpoint, table)
	if outcome == routing.Answered {
		a.client.waiters.Put(w)
		answer, outcome := a.judge(endpoint, r)
		a.admission.answered(node, outcome)
		if outcome == routing.Answered && !a.confirms(known, answer) {
			return nil, routing.NotSent // the proxy is exiting
		}
		return answer, outcome
	}
	// Do not reuse the waiter, because its result may still arrive.
	sent := transport.Cancel(id)
	if outcome == routing.Lost && !sent {
		outcome = routing.NotSent
	}
	return nil, outcome
}

// confirms returns false for a read barrier that is behind what the proxy knew when it was sent.
func (a *attempts) confirms(known topology.Position, answer *consensusv1.Answer) bool {
	if a.call.Method != consensusv1.Method_METHOD_FENCE || a.call.local || answer.GetCode() != 0 {
		return true
	}
	return a.client.config.Topology.Confirm(known, topology.Position{Revision: answer.GetRevision(), Auth: access.Version(answer.GetAuthVersion())})
}

func (a *attempts) judge(endpoint string, r result) (*consensusv1.Answer, routing.Outcome) {
	if r.err != nil {
		a.avoid = endpoint
		return nil, outcomeOf(r.err)
	}
	answer, code := r.answer, codes.Code(r.answer.GetCode())
	a.client.countTraffic(endpoint, len(a.call.Request)+len(answer.GetResponse()))
	a.client.config.Topology.SawAuth(access.Version(answer.GetAuthVersion()))
	if answer.GetNotProposed() && code == codes.ResourceExhausted {
		return nil, routing.Full
	}
	if routing.Refused(a.call.Class, answer.GetNotProposed(), code, answer.GetMessage(), a.call.RequireLeader && a.class != routing.Spread) {
		a.hint, a.avoid = answer.GetLeader(), endpoint
		return answer, routing.NotProposed
	}
	if anyMemberAnswers(a.class) && answer.GetCode() == 0 {
		a.client.lag.markAnswered(endpoint, a.class, answer.GetRevision())
	}
	return answer, routing.Answered
}

// message returns a new message for each attempt, because a sent message belongs to its receiver.
func (a *attempts) message() *consensusv1.Call {
	end := a.over
	if d, ok := a.ctx.Deadline(); ok && d.Before(end) {
		end = d
	}
	left := time.Until(end).Milliseconds()
	return &consensusv1.Call{
		Method: a.call.Method, Request: a.call.Request, SpanContext: a.call.SpanContext,
		TimeoutMs:   uint32(min(max(left, 1), math.MaxUint32)),
		MinRevision: a.call.MinRevision, RequireLeader: a.call.RequireLeader, Checked: a.call.Checked, Local: a.call.local,
		Credentials: a.call.Credentials, MinAuthVersion: uint64(a.client.config.Topology.Table().AuthVersion),
		ResponseBytesMax: a.call.ResponseBytesMax, Identity: a.call.Client.Identity, Connection: a.call.Client.Connection,
	}
}

// wait pauses before the next attempt, or until the topology changes. It returns false if the call
// has timed out. Even a NoServerTimeout call times out while no node is working on it.
func (a *attempts) wait(pause time.Duration, changed <-chan struct{}) bool {
	if pause == 0 {
		return true
	}
	left := a.left()
	timer := time.NewTimer(min(pause, left))
	defer timer.Stop()
	select {
	case <-timer.C:
		return pause < left
	case <-changed:
		return true
	case <-a.ctx.Done():
		return false
	}
}

// left returns how long the call may still wait without a node working on it.
func (a *attempts) left() time.Duration {
	return min(time.Until(a.over), a.client.config.Timeout-time.Since(a.idle))
}

// overtime returns the error for a call that has timed out.
func (a *attempts) overtime(table *routing.Table) error {
	if err := a.ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	if a.admission.full {
		return fair.ErrRefused
	}
	if a.leader == 0 && proposed(a.call) {
		return status.FromContextError(context.DeadlineExceeded).Err()
	}
	now := a.client.config.Topology.Table()
	return routing.Expired(a.leader != 0 && (table.Leader != a.leader || now.Leader != a.leader))
}

func outcomeOf(err error) routing.Outcome {
	switch {
	case errors.Is(err, batch.ErrFull):
		return routing.Full
	case errors.Is(err, batch.ErrLost):
		return routing.Lost
	default:
		return routing.NotSent
	}
}
