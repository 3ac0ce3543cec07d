// Package calls carries client calls to the consensus tier: each goes in a batch to the node that routing chose, and again
// elsewhere where that is safe, until the call's time is over.
//
// It promises that a write is carried out at most once: it is sent again only if the node, or the stream that never sent it,
// is certain. Reads are sent again whatever happened. Every call ends within its own deadline or Config.Timeout, whichever
// is earlier (to within a quarter of a second; one that is Patient, and Ask, with its context alone), with the answer or with the
// error that etcd gives in the like case.
//
// A call with a streamed answer is a read too: it is tried at one node after the other until a first part has come, within the same
// time, and has no other end than its own from then on.
//
// It asks its caller not to change a request's bytes after Do was called, even if Do has returned early: the stream may
// still hold them.
package calls

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/topology"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// callOverhead is what a call costs on the wire and in memory beside its request, in bytes.
const callOverhead = 64

// hungAfter is how long a read that others can answer waits for the first node that it asks. It may be a large read rather than a node
// that hangs, so the second node gets all the time that is left.
const hungAfter = 2 * time.Second

// settledAfter is how long a write waits for a node that does not lead any more to tell what became of it.
const settledAfter = time.Second

// patience is what a node is told of calls that may take any time: longer than any does.
const patience = 30 * 24 * time.Hour

// Call is one call. Request and SpanContext are shared with the stream from Do on.
type Call struct {
	Method        consensusv1.Method
	Class         routing.Class
	Request       []byte
	SpanContext   []byte
	MinRevision   int64
	RequireLeader bool
	// Large calls may have a large answer: it goes over a stream of its own, so that others need not wait behind it.
	Large bool
	// Patient calls end with their context alone once a node has taken them, not with Config.Timeout.
	Patient bool
	// checked is the method that a METHOD_CHECK is about.
	checked consensusv1.Method
	// local asks the member to answer from its own state; see DoOrLocal.
	local bool
}

// Config is what a Client needs.
type Config struct {
	Name     string
	Pool     *cluster.Pool
	Topology *topology.Follower
	Limits   batch.Limits
	// Timeout bounds each call; etcd's is 5 s plus two election timeouts.
	Timeout time.Duration
}

// Client makes calls. Its methods may be called from any goroutine.
type Client struct {
	config    Config
	waiters   sync.Pool
	attendant attendant

	// nodes maps endpoints to node; they are few and looked up by every call.
	nodes sync.Map
	// laggards maps endpoints to when a read that others can answer waited there in vain.
	laggards sync.Map
	// workers maps endpoints to the last read of a class that others can answer and was answered there, to within lookEvery. One that is cut off
	// from the leader still answers serializable reads.
	workers [routing.Serializable + 1]sync.Map
	// waiting is how many bytes of writes wait in line.
	waiting atomic.Int64
}

// sign is an answer that a member gave.
type sign struct {
	at       time.Time
	revision int64
}

// lagsFor is how long a member that kept such a read waiting gets no further ones.
const lagsFor = 10 * time.Second

func (c *Client) lags(endpoint string) bool {
	since, ok := c.laggards.Load(endpoint)
	return ok && time.Since(since.(time.Time)) < lagsFor //nolint:forcetypeassert // the map holds nothing else
}

// worksSince tells whether a member has answered such a read of the class after the given time, and had got as far as the revision.
func (c *Client) worksSince(endpoint string, class routing.Class, began time.Time, revision int64) bool {
	last, ok := c.workers[class].Load(endpoint)
	return ok && last.(sign).at.After(began) && last.(sign).revision >= revision //nolint:forcetypeassert // the map holds nothing else
}

// New makes a Client; streams open with the first calls.
func New(config Config) *Client {
	return &Client{
		config:    config,
		attendant: attendant{changed: config.Topology.Changed},
		waiters:   sync.Pool{New: func() any { return newWaiter() }},
	}
}

// Close ends all streams; calls in flight fail.
func (c *Client) Close() {
	c.nodes.Range(func(_, n any) bool {
		n.(node).Close() //nolint:forcetypeassert // the map holds nothing else
		return true
	})
}

type result struct {
	answer *consensusv1.Answer
	err    error
	called bool // no outcome, but the attendant's word
}

func (w *waiter) Done(answer *consensusv1.Answer, err error) {
	w.done <- result{answer: answer, err: err}
}

// Do makes the call. The error is a gRPC status with etcd's text, whether it came from the node or arose here.
func (c *Client) Do(ctx context.Context, call *Call) (*consensusv1.Answer, error) {
	a := c.begin(ctx, call)
	defer a.leave()
	for {
		table, changed := c.config.Topology.Changed()
		answer, outcome := a.try(table)
		if a.full = outcome == routing.Full; !a.full {
			a.leave()
		}
		switch {
		case outcome == expired, a.waited():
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

// attempts is one call over its attempts.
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
	class routing.Class
	count int
	full  bool  // the last one found too many calls in flight
	first *line // the one that the call is the first in, if any
	// crowded: there was no room in the line either.
	crowded bool
	hint    uint64
	avoid   string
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
		if endpoint == leader || a.client.lags(endpoint) {
			a.class, endpoint = routing.Linearizable, leader
		}
	}
	if a.class == routing.Serializable && a.count == 1 && a.client.lags(endpoint) {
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
	id, err := a.enter(node, way, endpoint, w)
	if err != nil {
		a.client.waiters.Put(w)
		a.avoid = endpoint
		return nil, outcomeOf(err)
	}
	r, outcome := a.await(w, way, id, endpoint, table)
	if outcome == routing.Answered {
		a.client.waiters.Put(w)
		answer, outcome := a.judge(endpoint, r)
		if outcome == routing.Full {
			node.queue().refused.Store(true)
		} else if a.first != nil {
			a.first.refused.Store(false)
		}
		return answer, outcome
	}
	// The waiter is not used again: its outcome may still be on the way.
	sent := way.Cancel(id)
	if outcome == routing.Lost && !sent {
		outcome = routing.NotSent
	}
	return nil, outcome
}

// await waits for the outcome of one attempt. A read does not wait for a node that went away or was deposed, nor a
// serializable one for a node that hangs: others can answer it. But it stays with a member that answers others like it meanwhile: to begin
// anew would cost another, maybe the busy leader, all the work. A write that was sent stays for a while with a node that does not lead any
// more: it mostly can tell what became of it, and that it may be sent again.
func (a *attempts) await(w *waiter, way way, id uint64, endpoint string, table *routing.Table) (result, routing.Outcome) {
	select {
	case r := <-w.done: // as most reads in this process, before Go returned
		return r, routing.Answered
	default:
	}
	// Where others can answer, a node that goes away breaks its stream, and one that hangs, lags or is cut off is left before anybody finds it lost.
	other := (a.class == routing.Serializable || a.class == routing.Spread) && a.count == 1
	until := a.over
	if hung := a.began.Add(hungAfter); other && hung.Before(until) {
		until = hung
	}
	attendant := &a.client.attendant
	attendant.add(a.ctx, w, until)
	defer attendant.remove(w)
	for {
		// What changed before add concerns nobody but this call.
		if now := a.client.config.Topology.Table(); now != table && !other {
			table = now
			serves := table.Serves(a.class, endpoint)
			if !serves {
				a.leave() // the others go elsewhere
			}
			switch {
			case serves:
				if a.class == routing.Write && until.Before(a.over) { // it leads again
					until = a.over
					attendant.expect(w, until)
				}
			case a.class != routing.Write:
				a.avoid = endpoint
				return result{}, routing.Lost
			case !way.Withdraw(id):
				a.avoid = endpoint
				return result{}, routing.NotSent
			case a.call.Patient && table.Reaches(endpoint): // it may work for the call, whoever leads
			default:
				if settled := time.Now().Add(settledAfter); settled.Before(until) {
					until = settled
					attendant.expect(w, until)
				}
			}
		}
		r := <-w.done
		if !r.called {
			return r, routing.Answered
		}
		now := time.Now()
		atWork := a.class == routing.Spread || a.call.Large // a serializable read of one key takes no time
		if other && atWork && !now.Before(until) && a.client.worksSince(endpoint, a.class, a.began, a.call.MinRevision) {
			until, other = a.over, false
		}
		attendant.heard(w, until)
		switch {
		case a.ctx.Err() != nil || !now.Before(a.over):
			return result{}, expired
		case !now.Before(until):
			if other && (a.class == routing.Spread || !a.call.Large) { // a large one may take that long anywhere
				a.client.laggards.Store(endpoint, now)
			}
			a.avoid = endpoint
			return result{}, routing.Lost
		}
	}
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
	if (a.class == routing.Spread || a.class == routing.Serializable) && answer.GetCode() == 0 {
		if now := time.Now(); !a.client.worksSince(endpoint, a.class, now.Add(-lookEvery), 0) { // most calls come here
			a.client.workers[a.class].Store(endpoint, sign{at: now, revision: answer.GetRevision()})
		}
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
	if a.full {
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

// node gives the way to an endpoint.
func (c *Client) node(endpoint string) node {
	n, ok := c.nodes.Load(endpoint)
	if !ok {
		c.forget()
		n, _ = c.nodes.LoadOrStore(endpoint, newNode(endpoint, &c.config))
	}
	return n.(node) //nolint:forcetypeassert // the map holds nothing else
}

// forget drops what is known of addresses that no member has any longer: they would grow more with each that is replaced under another one. What is
// still under way there ends with its connection, which the pool closes.
func (c *Client) forget() {
	table := c.config.Topology.Table()
	for _, known := range []*sync.Map{&c.nodes, &c.laggards, &c.workers[routing.Spread], &c.workers[routing.Serializable]} {
		known.Range(func(endpoint, _ any) bool {
			if endpoint != table.Own && !table.Lists(endpoint.(string)) { //nolint:forcetypeassert // the maps hold nothing else
				known.Delete(endpoint)
			}
			return true
		})
	}
}
