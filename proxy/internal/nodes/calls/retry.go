package calls

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Do performs the call, retrying where that is safe. The error is a gRPC status with etcd's text,
// whether it comes from the node or the proxy.
func (c *Client) Do(ctx context.Context, call *Call) (*consensusv1.Answer, error) {
	a := c.begin(ctx, call)
	return a.run()
}

func (a *attempts) run() (*consensusv1.Answer, error) {
	defer a.admission.release()
	for call := a.call; ; {
		table, changed := a.client.config.Topology.Changed()
		if passed(a.quorumLostAt(table)) {
			return nil, ErrQuorumLost
		}
		answer, outcome := a.try(table)
		a.admission.attempted(outcome)
		switch {
		case outcome == expired, a.notAdmitted():
			return nil, a.overtime(table)
		case outcome == routing.Lost && call.NoServerTimeout:
			a.idle = time.Now() // the node may have been working on the call until now
		}
		step := routing.Next(call.Class, outcome, a.count, a.query.Hint != 0)
		switch {
		case step.Err != nil:
			return nil, step.Err
		case !step.Again && answer.GetCode() != 0:
			return nil, status.Error(codes.Code(answer.GetCode()), answer.GetMessage())
		case !step.Again:
			return answer, nil
		case call.RequireLeader && !table.HasLeader():
			return nil, rpctypes.ErrGRPCNoLeader
		case passed(a.quorumLostAt(a.client.config.Topology.Table())):
			return nil, ErrQuorumLost
		}
		if !a.wait(step.After, changed) {
			return nil, a.overtime(table)
		}
	}
}

// expired is an additional routing.Outcome: the call has timed out.
const expired routing.Outcome = math.MaxUint8

// attempts is the retry state of one call. Waiting for capacity is left to admission.
type attempts struct {
	client *Client
	call   *Call
	ctx    context.Context // lives as long as the call
	record *stage.Record   // nil if no client waits for the call
	began  time.Time
	// over is the call's deadline, unless its context ends earlier.
	over time.Time
	// idle is the time since which no node is known to be working on the call. A refusal does not
	// count as work.
	idle time.Time

	query     routing.Query
	count     int
	admission admission
	// leader is the first leader seen, used later to detect that it was lost.
	leader uint64
	// writeID names the current attempt at a write, if a follower may answer it.
	writeID []byte
	// checked is set once a node has validated the request.
	checked bool
	// needsQuorum is set by DoWithQuorum.
	needsQuorum bool
}

func (c *Client) begin(ctx context.Context, call *Call) attempts {
	now, timeout := call.Began, c.timeout()
	if now.IsZero() {
		now = time.Now()
	}
	if call.NoServerTimeout {
		timeout = noTimeout
	}
	return attempts{
		client: c, call: call, ctx: ctx, record: stage.From(ctx), began: now, over: now.Add(timeout), idle: now,
		query: routing.Query{Class: call.Class, Work: call.Work, Unconfirmed: call.unconfirmed, Turn: rand.Uint32()},
	}
}

// try makes one attempt.
func (a *attempts) try(table *routing.Table) (*consensusv1.Answer, routing.Outcome) {
	if to, ok := a.best(table); ok {
		return a.ask(to, table)
	}
	return a.check(table)
}

// best begins an attempt, and returns its first candidate. It is separate from try so that the list of
// candidates is off the stack while the attempt runs.
func (a *attempts) best(table *routing.Table) (routing.Candidate, bool) {
	var few [8]routing.Candidate // avoids an allocation in most clusters
	candidates := a.rank(table, few[:0])
	if len(candidates) == 0 {
		return routing.Candidate{}, false
	}
	return candidates[0], true
}

// rank begins an attempt, and appends its candidates to list.
func (a *attempts) rank(table *routing.Table, list []routing.Candidate) []routing.Candidate {
	a.count++
	a.leader = cmp.Or(a.leader, table.Leader)
	list = table.Rank(&a.query, list)
	a.query.Hint = 0
	return list
}

// message returns a new message for each attempt, because a sent message belongs to its receiver.
func (a *attempts) message() *consensusv1.Call {
	end := a.over
	if d, ok := a.ctx.Deadline(); ok && d.Before(end) {
		end = d
	}
	passed := time.Since(a.began)
	left := (end.Sub(a.began) - passed).Milliseconds()
	return &consensusv1.Call{
		Method: a.call.Method, Request: a.call.Request, SpanContext: a.call.SpanContext,
		TimeoutMs:   uint32(min(max(left, 1), math.MaxUint32)),
		MinRevision: a.call.MinRevision, RequireLeader: a.call.RequireLeader, Checked: a.call.Checked,
		Local:        a.call.Local,
		Linearizable: a.call.Work == routing.Snapshot && a.call.Class == routing.Linearizable,
		Credentials:  a.call.Credentials, MinAuthVersion: uint64(a.client.config.Topology.Table().AuthVersion),
		ResponseBytesMax: a.call.ResponseBytesMax, Identity: a.call.Client.Identity, Connection: a.call.Client.Connection,
		PageKeys: a.call.PageKeys, MinIndex: a.client.written.minIndex(a.call.Method), BlockedEpoch: a.call.BlockedEpoch,
		WriteId: a.writeID, Periodic: a.call.Periodic, StagesAfterUs: a.stagesAfterUs(stage.At(a.began).Add(passed)),
	}
}

// wait pauses before the next attempt, or until the topology changes. It returns false if the call
// has timed out. Even a NoServerTimeout call times out while no node is working on it.
func (a *attempts) wait(pause time.Duration, changed <-chan struct{}) bool {
	if pause == 0 {
		return true
	}
	defer stage.Begin(a.ctx, a.pauseStage())()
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
	return min(time.Until(a.over), a.client.timeout()-time.Since(a.idle))
}

// overtime returns the error for a call that has timed out.
func (a *attempts) overtime(table *routing.Table) error {
	if err := a.ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	if a.admission.full {
		return memory.ErrRefused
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
