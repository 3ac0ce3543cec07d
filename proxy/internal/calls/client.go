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
	"sync"
	"sync/atomic"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/topology"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// callOverhead is what a call costs on the wire and in memory beside its request, in bytes.
const callOverhead = 64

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
	config  Config
	waiters sync.Pool

	// nodes maps endpoints to node; they are few and looked up by every call.
	nodes sync.Map
	lag   lagTracker
	// waiting is how many bytes of writes wait in admission queues.
	waiting atomic.Int64
}

// New makes a Client; streams open with the first calls.
func New(config Config) *Client {
	return &Client{
		config:  config,
		waiters: sync.Pool{New: func() any { return newWaiter() }},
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
}

// waiter receives the outcome of one attempt. It is reused by later calls.
type waiter struct {
	done  chan result
	timer *time.Timer
}

func newWaiter() *waiter {
	w := &waiter{done: make(chan result, 1), timer: time.NewTimer(time.Hour)}
	w.timer.Stop()
	return w
}

func (w *waiter) Done(answer *consensusv1.Answer, err error) {
	w.done <- result{answer: answer, err: err}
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
	deleteUnlisted(&c.nodes, table)
	c.lag.forgetUnlisted(table)
}

// deleteUnlisted deletes the endpoints that are not in the table from a map.
func deleteUnlisted(byEndpoint *sync.Map, table *routing.Table) {
	byEndpoint.Range(func(endpoint, _ any) bool {
		if endpoint != table.Own && !table.Lists(endpoint.(string)) { //nolint:forcetypeassert // the keys are endpoints
			byEndpoint.Delete(endpoint)
		}
		return true
	})
}
