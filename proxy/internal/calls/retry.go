package calls

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/routing"
)

// Do makes the call. The error is a gRPC status with etcd's text, whether it came from the node or arose here.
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
		case outcome == routing.Lost && call.Patient:
			a.idle = time.Now() // that node may have worked for it until now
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

// expired is beside the outcomes of routing: the call's time is over.
const expired routing.Outcome = math.MaxUint8

// attempts is the retry state of one call. Waiting for capacity is left to admission, and giving up on a node to failover.
type attempts struct {
	client *Client
	call   *Call
	ctx    context.Context // lives as long as the call
	began  time.Time
	// over is when the call ends if its context does not end before.
	over time.Time
	// idle is since when no node works for the call, as far as is known: one that refuses it did not.
	idle time.Time

	// class is the call's, until another member than the leader has failed it.
	class     routing.Class
	count     int
	admission admission
	// hint is the leader that the last node named, and avoid the endpoint that failed last.
	hint  uint64
	avoid string
	// leader at the first attempt, to tell later whether it was lost.
	leader uint64
	// checked: a node has said whether something is wrong with the request.
	checked bool
}

func (c *Client) begin(ctx context.Context, call *Call) attempts {
	now, timeout := time.Now(), c.config.Timeout
	if call.Patient {
		timeout = patience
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
	endpoint, ok := table.Route(a.class, hint, a.avoid)
	if a.class == routing.Spread {
		leader := endpoint
		if followers := table.Followers(); a.count == 1 && len(followers) > 0 {
			endpoint = followers[rand.N(len(followers))]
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
	way, err := node.way(a.call.Large)
	if err != nil {
		a.avoid = endpoint
		return nil, routing.NotSent
	}
	w := a.client.waiters.Get().(*waiter) //nolint:forcetypeassert // the pool holds nothing else
	id, err := a.send(node, way, endpoint, w)
	if err != nil {
		a.client.waiters.Put(w)
		a.avoid = endpoint
		return nil, outcomeOf(err)
	}
	r, outcome := a.await(w, way, id, endpoint, table)
	if outcome == routing.Answered {
		a.client.waiters.Put(w)
		answer, outcome := a.judge(endpoint, r)
		a.admission.answered(node, outcome)
		return answer, outcome
	}
	// The waiter is not used again: its outcome may still be on the way.
	sent := way.Cancel(id)
	if outcome == routing.Lost && !sent {
		outcome = routing.NotSent
	}
	return nil, outcome
}

func (a *attempts) judge(endpoint string, r result) (*consensusv1.Answer, routing.Outcome) {
	if r.err != nil {
		a.avoid = endpoint
		return nil, outcomeOf(r.err)
	}
	answer, code := r.answer, codes.Code(r.answer.GetCode())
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

// message is made anew for each attempt: one that was sent belongs to its receiver.
func (a *attempts) message() *consensusv1.Call {
	end := a.over
	if d, ok := a.ctx.Deadline(); ok && d.Before(end) {
		end = d
	}
	left := time.Until(end).Milliseconds()
	return &consensusv1.Call{
		Method: a.call.Method, Request: a.call.Request, SpanContext: a.call.SpanContext,
		TimeoutMs:   uint32(min(max(left, 1), math.MaxUint32)),
		MinRevision: a.call.MinRevision, RequireLeader: a.call.RequireLeader, Checked: a.call.checked, Local: a.call.local,
	}
}

// wait pauses before the next attempt, until the topology changes if that is earlier. It returns false if the call's time
// is over: a call may be patient with a node that works for it, but not with there being none.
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

// left is for how long the call may go on without a node that works for it.
func (a *attempts) left() time.Duration {
	return min(time.Until(a.over), a.client.config.Timeout-time.Since(a.idle))
}

// errTooMany refuses what found no room in time. etcd's text; the code is that of its server, which passes on an error without one.
var errTooMany = status.Error(codes.Unknown, rpctypes.ErrTooManyRequests.Error())

// overtime is the error of a call whose time is over.
func (a *attempts) overtime(table *routing.Table) error {
	if err := a.ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	if a.admission.full {
		return errTooMany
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
