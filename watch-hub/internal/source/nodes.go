package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// ErrCompacted means that no reachable node has the requested history any more.
var ErrCompacted = errors.New("source: compacted")

var errLag = errors.New("source: the node is behind the others")

// Initial and maximum values of the per-node timeout. It doubles after a round in which a node timed
// out, because a revision that deleted a million keys is slow to read on any node.
const timeout, timeoutMax = 2 * timing.T, 20 * timing.T

// sampleBytes limits the first request of an unfiltered History.
const sampleBytes = 64 << 10

// roundBackoff separates the rounds over all nodes.
var roundBackoff = clock.Backoff{First: 10 * time.Millisecond, Max: 500 * time.Millisecond, Jitter: 2}

// dialer returns the shared connection to the node at host:port.
type dialer = func(address string) (grpc.ClientConnInterface, error)

// Nodes fetches missing data from consensus nodes. Its methods are safe for concurrent use.
type Nodes struct {
	prefer   string // the node in the hub's process, if any
	topology *cluster.Client
	dial     dialer

	mu       sync.Mutex
	previous string           // the node that answered last
	heads    map[string]int64 // by node, from the last probe that it answered
	// current is set for each node whose last probe showed that it keeps up with the others.
	current map[string]bool
}

// NewNodes returns a Nodes that first asks the node at address prefer, if that is not empty.
func NewNodes(follower *cluster.Client, dial dialer, prefer string) *Nodes {
	return &Nodes{topology: follower, dial: dial, prefer: prefer, heads: map[string]int64{}, current: map[string]bool{}}
}

// table returns the current routing table, with what the probes have found.
func (n *Nodes) table() *routing.Table {
	state, _ := n.topology.State()
	table := (&routing.Table{Own: n.prefer}).With(state, time.Now())
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, nodes := range [][]routing.Node{table.Nodes, table.Unlisted} {
		for i := range nodes {
			node := &nodes[i]
			node.Head, node.KeepsUp = n.heads[node.Endpoint], n.current[node.Endpoint]
		}
	}
	return table
}

// rank returns the addresses of all nodes, in the order to try them for a routing.Changes query.
func (n *Nodes) rank(table *routing.Table, query routing.Query) (nodes []string) {
	n.mu.Lock()
	query.Previous = n.previous
	n.mu.Unlock()
	query.Turn = rand.Uint32()
	for _, candidate := range table.Rank(&query, nil) {
		nodes = append(nodes, candidate.Endpoint)
	}
	return nodes
}

// each yields every node once, for a read of the history up to the revision. It ranks the nodes again each time,
// because the probes may have found the right one while the last was timing out.
func (n *Nodes) each(revision int64) iter.Seq[string] {
	return func(yield func(string) bool) {
		query := routing.Query{Class: routing.Changes, Work: routing.Range, Revision: revision}
		for {
			nodes := n.rank(n.table(), query)
			if len(nodes) == 0 || slices.Contains(query.Failed, nodes[0]) || !yield(nodes[0]) {
				return
			}
			query.Fail(nodes[0])
		}
	}
}

// outrun reports whether another node is known to have the revision and this one is not.
func (n *Nodes) outrun(node string, revision int64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, head := range n.heads {
		if head >= revision {
			return n.heads[node] < revision
		}
	}
	return false
}

// has records a node's head revision, or 0 if it did not answer.
func (n *Nodes) has(node string, head int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.heads[node] = head; head == 0 {
		delete(n.heads, node)
		delete(n.current, node)
	}
}

// knownToHave reports whether a node had a revision, which is not 0, when it last answered.
func (n *Nodes) knownToHave(node string, revision int64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return revision > 0 && n.heads[node] >= revision
}

func (n *Nodes) setCurrent(node string, current bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.current[node] = current
}

func (n *Nodes) answered(node string) {
	n.mu.Lock()
	n.previous = node
	n.mu.Unlock()
}

// rounds calls ask for each node in the order for the revision, with backoff between rounds, until a
// call succeeds or ctx is done.
//
// It returns ErrCompacted after a round in which every node reported a compaction. If some
// nodes report one and the others fail, it keeps retrying until the initial timeout has elapsed:
// the others may still have history in memory that a node lost by installing a snapshot.
func (n *Nodes) rounds(ctx context.Context, revision int64, ask func(node string, timeout time.Duration) error) error {
	model := n.topology.Timing()
	started, roundTimeout := time.Now(), model.Of(timeout)
	for retries := 0; ; retries++ {
		compacted, failed, silent := false, false, false
		for node := range n.each(revision) {
			asked := time.Now()
			err := ask(node, roundTimeout)
			silent = silent || time.Since(asked) >= roundTimeout
			if err == nil {
				n.answered(node)
				return nil
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if status.Code(err) == codes.OutOfRange {
				compacted = true
			} else {
				failed = true
			}
		}
		if silent {
			roundTimeout = min(2*roundTimeout, model.Of(timeoutMax))
		}
		if compacted && (!failed || time.Since(started) >= model.Of(timeout)) {
			return ErrCompacted
		}
		if err := clock.Pause(ctx, roundBackoff.Delay(retries)); err != nil {
			return err
		}
	}
}

// History calls each with the changes in (after, upTo], as messages with contiguous intervals, from
// any nodes that have them. It returns nil on completion, ErrCompacted, the context's error or the
// error from each.
//
// A caller without ranges may find that it needs few of the changes, and a node sends megabytes ahead. Each such
// request is therefore limited to the bytes received so far, starting with sampleBytes.
func (n *Nodes) History(
	ctx context.Context, after, upTo int64, ranges []*consensusv1.KeyRange, each func(*feedv1.Message) error,
) error {
	var stop error
	bytesMax := uint64(sampleBytes)
	for after < upTo {
		before := after
		err := n.rounds(ctx, upTo, func(node string, timeout time.Duration) error {
			request := &consensusv1.HistoryRequest{AfterRevision: after, UpToRevision: upTo, Ranges: ranges}
			if len(ranges) == 0 {
				request.BytesMax = bytesMax
			}
			err := n.historyFrom(ctx, node, timeout, &after, request, func(m *feedv1.Message) error {
				bytesMax += uint64(m.SizeVT())
				if stop = each(m); stop == nil && n.outrun(node, upTo) {
					return errLag // it may keep sending, but only as fast as it applies
				}
				return stop
			})
			if stop != nil || after > before {
				err = nil // stop, or continue from the new position in the next round
			}
			return err
		})
		if stop != nil || err != nil {
			return errors.Join(stop, err)
		}
	}
	return nil
}

// historyFrom reads history from one node and advances *after.
func (n *Nodes) historyFrom(
	ctx context.Context, node string, timeout time.Duration, after *int64, request *consensusv1.HistoryRequest,
	each func(*feedv1.Message) error,
) error {
	conn, err := n.dial(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watchdog := time.AfterFunc(timeout, cancel)
	defer watchdog.Stop()
	stream, err := consensusv1.NewConsensusClient(conn).History(ctx, request)
	if err != nil {
		return fmt.Errorf("source: history from %s: %w", node, err)
	}
	var long parts
	for upTo := request.GetUpToRevision(); *after < upTo; {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("source: history from %s ended at revision %d, expected %d", node, *after, upTo)
		}
		if err != nil {
			return fmt.Errorf("source: history from %s: %w", node, err)
		}
		if m.GetPreviousRevision() > *after || m.GetBodyLess() {
			return fmt.Errorf("source: history from %s has a gap after revision %d", node, *after)
		}
		watchdog.Stop()
		if m = long.join(m); m == nil {
			watchdog.Reset(timeout)
			continue
		}
		*after = max(*after, m.GetLastRevision())
		if err := each(m); err != nil {
			return err
		}
		watchdog.Reset(timeout)
	}
	return nil
}

// parts reassembles a revision that is too large for one message. Its parts are consecutive on the
// stream.
type parts struct{ events []*feedv1.Event }

// join returns m itself if it is complete, the reassembled message if m is the last part, and nil
// otherwise.
func (p *parts) join(m *feedv1.Message) *feedv1.Message {
	if m.GetParts() == 0 || len(m.GetRevisions()) == 0 {
		return m
	}
	r := m.GetRevisions()[0]
	p.events = append(p.events, r.GetEvents()...)
	if m.GetPart() < m.GetParts() {
		return nil
	}
	m.Part, m.Parts = 0, 0
	m.Revisions = []*feedv1.Revision{{
		Revision: r.GetRevision(), Events: p.events, SpanContext: r.GetSpanContext(), AppliedUnixNs: r.GetAppliedUnixNs(),
	}}
	p.events = nil
	return m
}

// PreviousValues returns the key-values for a prefix of keys: as many as fit into a node's
// response, and at least one. A compacted value is empty.
func (n *Nodes) PreviousValues(ctx context.Context, keys []*consensusv1.KeyAt) (kvs [][]byte, err error) {
	newest := int64(0)
	for _, key := range keys {
		newest = max(newest, key.GetModRevision())
	}
	err = n.rounds(ctx, newest, func(node string, timeout time.Duration) (err error) {
		kvs, err = n.previousFrom(ctx, node, timeout, keys)
		return err
	})
	if errors.Is(err, ErrCompacted) {
		return make([][]byte, len(keys)), nil
	}
	return kvs, err
}

// previousFrom returns one node's key-values for a non-empty prefix of keys.
func (n *Nodes) previousFrom(ctx context.Context, node string, timeout time.Duration, keys []*consensusv1.KeyAt) ([][]byte, error) {
	conn, err := n.dial(node)
	if err != nil {
		return nil, err
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	response, err := consensusv1.NewConsensusClient(conn).PreviousValues(bounded, &consensusv1.PreviousValuesRequest{Keys: keys})
	if err != nil {
		return nil, fmt.Errorf("source: previous values from %s: %w", node, err)
	}
	if found := len(response.GetKvs()); found == 0 || found > len(keys) {
		return nil, fmt.Errorf("source: %s returned %d previous values for %d keys", node, found, len(keys))
	}
	return response.GetKvs(), nil
}
