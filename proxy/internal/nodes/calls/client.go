// Package calls sends client calls to the consensus tier. Each call is batched to the node that
// routing ranks first, and retried at the next, when that is safe, until it times out. A read that its
// node is slow to answer goes to the next node too.
//
// A write is executed at most once: it is retried only if the node guarantees that it was not
// proposed, or the stream guarantees that it was never sent. Reads are always retried. Every call ends by its
// own deadline or the request timeout, whichever is earlier, with a response or with the error that etcd returns
// in the same situation. The exceptions are Ask, and NoServerTimeout calls that a node has accepted; only
// their context limits them.
//
// A call with a streamed response is also a read. It is tried at one node after another, within the
// same timeout, until the first part arrives. After that it has no timeout.
//
// The caller must not modify a request's bytes after calling Do, even if Do has returned early,
// because the stream may still hold them.
package calls

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory"
)

// callOverhead is the size of a call on the wire and in memory, in bytes, excluding its request.
const callOverhead = 64

// noTimeout is the timeout sent to a node for calls without a server timeout. No call takes that
// long.
const noTimeout = 30 * 24 * time.Hour

// Call is one call. Once Do is called, Request and SpanContext are shared with the stream.
type Call struct {
	Method        consensusv1.Method
	Class         routing.Class
	Work          routing.Work
	Request       []byte
	SpanContext   []byte
	MinRevision   int64
	RequireLeader bool
	// Credentials identify the caller; nil is an anonymous client. They must not be modified.
	Credentials *consensusv1.Credentials
	// Large marks a call that may have a large response. Such calls use a separate stream, so that
	// they do not delay the others.
	Large bool
	// NoServerTimeout exempts the call from the request timeout once a node has accepted it. Only its context
	// then limits it.
	NoServerTimeout bool
	// Periodic marks a barrier that no client waits for. The node may delay it to save messages.
	Periodic bool
	// IfNeeded lets a member skip a defragmentation that repeats its last one.
	IfNeeded bool
	// Checked is the method that a METHOD_CHECK or METHOD_AUTHORIZE is about. PrimaryCheck also sets it.
	Checked consensusv1.Method
	// Client, ResponseBytesMax, PageKeys and BlockedEpoch are the fields of consensusv1.Call.
	Client           memory.Client
	ResponseBytesMax int64
	PageKeys         int64
	BlockedEpoch     uint64
	// Began, if set, is when the call began to wait in the proxy. The request timeout counts from then.
	Began time.Time
	// Local asks the member to answer from its own state. Class still decides which member that is.
	Local bool
	// unconfirmed marks a call that has given up waiting for a quorum; see DoOrLocal.
	unconfirmed bool
}

// Barrier returns a linearizable read without a request, whose response is a consensusv1.ReadBarrierResponse.
func Barrier(work routing.Work) *Call {
	return &Call{
		Method: consensusv1.Method_METHOD_READ_BARRIER,
		Class:  routing.Linearizable, Work: work, Credentials: api.InternalCredentials(),
	}
}

// PrimaryCheck returns a call that fails if another cluster decides when leases end: this one is a standby, the target
// of a migration, or fenced. It is sent as a read barrier with a mark.
func PrimaryCheck() *Call {
	call := Barrier(routing.Barrier)
	call.Checked = api.PrimaryCheck
	return call
}

// size returns the bytes that the call counts for in queues.
func (c *Call) size() int { return len(c.Request) + len(c.Credentials.GetToken()) + callOverhead }

// Config configures a Client.
type Config struct {
	Memory   *memory.Budget // may be nil
	Name     string
	Pool     *cluster.Pool
	Topology *topology.Follower
	Limits   batch.Limits
}

// Client sends calls to consensus nodes. It is safe for concurrent use.
type Client struct {
	config Config
	rounds sync.Pool

	// nodes maps endpoints to node values. There are few, and every call looks one up.
	nodes   sync.Map
	answers answers
	written writtenIndex
	// earlyCommit is Answer.early_commit of the last write that the leader has answered successfully.
	earlyCommit atomic.Bool
	// waiting is the total size in bytes of the writes in admission queues.
	waiting    atomic.Int64
	explaining *rate.Limiter
}

// New returns a Client. Streams are opened on first use.
func New(config Config) *Client {
	return &Client{
		config:     config,
		explaining: rate.NewLimiter(explainPerSecond, explainPerSecond),
		rounds:     sync.Pool{New: func() any { return newRound() }},
	}
}

// Close ends all streams; calls in flight fail.
func (c *Client) Close() {
	c.nodes.Range(func(_, n any) bool {
		n.(node).Close() //nolint:forcetypeassert // the map holds nothing else
		return true
	})
}

// countTraffic records bytes that were exchanged with a node.
func (c *Client) countTraffic(endpoint string, bytes int) {
	if c.config.Topology.Table().Remote(endpoint) {
		c.config.Topology.CrossZone.Add(float64(bytes))
	}
}

// node returns the node for an endpoint, creating it if necessary.
func (c *Client) node(endpoint string) node {
	n, ok := c.nodes.Load(endpoint)
	if !ok {
		c.forget()
		n, _ = c.nodes.LoadOrStore(endpoint, newNode(endpoint, &c.config))
	}
	return n.(node) //nolint:forcetypeassert // the map holds nothing else
}

// forget drops the state of addresses that no longer belong to a member. Otherwise it would grow
// each time a member is replaced under a new address. Calls still in flight there end when the pool
// closes the connection.
func (c *Client) forget() {
	table := c.config.Topology.Table()
	for _, byEndpoint := range []*sync.Map{&c.nodes, &c.answers[routing.Linearizable], &c.answers[routing.Serializable]} {
		byEndpoint.Range(func(endpoint, _ any) bool {
			if endpoint != table.Own && !table.Lists(endpoint.(string)) { //nolint:forcetypeassert // the keys are endpoints
				byEndpoint.Delete(endpoint)
			}
			return true
		})
	}
}

func (c *Client) timeout() time.Duration { return c.config.Topology.Timing().Request() }
