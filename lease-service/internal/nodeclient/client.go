package nodeclient

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// ErrNoNode is returned when no consensus node is known or none can be dialled.
var ErrNoNode = errors.New("nodeclient: no consensus node can be reached")

// Client is a cluster.Client with a preferred node. It is safe for concurrent use.
type Client struct {
	*cluster.Client
	own string // the address of the node in this process, or empty

	mu    sync.Mutex
	table *routing.Table
	// query has the nodes that have failed a call, and addresses its result, which is never modified.
	query     routing.Query
	addresses []string
	// leader is the last one that was reported, with its term and address.
	leader leader
	// confirmed is set while the leader is reachable and its own report names it as the leader.
	confirmed bool
	// asked are the calls in progress.
	asked map[*call]bool
}

type leader struct {
	id, term uint64
	address  string
}

// call is a call registered by Ask.
type call struct {
	address string
	cancel  context.CancelFunc
}

// New returns a Client that prefers the first endpoint. It sets config.OnChange.
func New(config cluster.Config) *Client {
	t := &Client{own: config.Own, asked: map[*call]bool{}}
	t.table, t.query = &routing.Table{}, routing.Query{Class: routing.LeaderSearch}
	config.OnChange = t.follow
	t.Client = cluster.New(config)
	state, _ := t.State()
	t.follow(state)
	return t
}

// follow makes a newly reported leader the preferred node, and cancels the calls to other nodes. A repeated
// report of the same leader does not by itself switch back to it after Blame.
func (t *Client) follow(state *cluster.State) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.table = t.table.With(state, time.Now())
	if now := (leader{state.Leader, state.Term, state.Member(state.Leader).Address}); now != t.leader && now.address != "" {
		t.leader, t.query.Failed = now, nil
		for asking := range t.asked {
			if asking.address != now.address {
				asking.cancel()
			}
		}
	}
	t.confirmed = state.Leader != 0 && state.Reports[t.leader.address].GetLeader() == state.Leader && t.leader.id == state.Leader
	t.rank()
}

// rank updates the order of the nodes. Failures do not count while the leader confirms that it leads: a leader also
// fails calls, and no other node could serve them. The caller holds the lock.
func (t *Client) rank() {
	if t.confirmed {
		t.query.Failed = nil
	}
	t.addresses = nil
	for _, candidate := range t.table.Rank(&t.query, nil) {
		t.addresses = append(t.addresses, candidate.Endpoint)
	}
}

// Addresses returns those of the nodes to call, best first. The caller must not modify the slice.
func (t *Client) Addresses() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.addresses
}

// ownMember returns the member in this process, and whether the member list has it. Without a node in
// this process, it returns the zero Member and true.
func (t *Client) ownMember(state *cluster.State) (own cluster.Member, known bool) {
	if i := slices.IndexFunc(state.Members, func(m cluster.Member) bool { return m.Address == t.own }); t.own != "" && i >= 0 {
		return state.Members[i], true
	}
	return cluster.Member{}, t.own == ""
}

// AwaitOwn waits until the member in this process is listed and, if voter is set, is no learner. It returns
// the zero Member at once if there is no such member, and false if ctx ends first.
func (t *Client) AwaitOwn(ctx context.Context, voter bool) (own cluster.Member, ok bool) {
	state, ok := await.Until(ctx, t.State, func(state *cluster.State) bool {
		own, known := t.ownMember(state)
		return known && (!voter || !own.Learner)
	})
	own, _ = t.ownMember(state)
	return own, ok
}

// Degraded reports whether this process contains a member that is much slower than the others.
func (t *Client) Degraded() bool {
	state, _ := t.State()
	own, _ := t.ownMember(state)
	return own.Degraded != ""
}

// Node is one consensus node.
type Node struct {
	consensusv1.ConsensusClient
	Address string
}

// Node returns the node to call, which is the leader if one is known. The only error is ErrNoNode.
func (t *Client) Node() (Node, error) {
	for _, address := range t.Addresses() {
		if conn, err := t.Pool().Get(address); err == nil {
			return Node{consensusv1.NewConsensusClient(conn), address}, nil
		}
	}
	return Node{}, ErrNoNode
}

// Ask returns the context for a call to node. It is cancelled after the timeout or when another
// node is reported as leader, so that a hung node does not hold the call. The caller must call
// cancel when the call ends.
func (t *Client) Ask(ctx context.Context, node Node, timeout timing.Wait) (_ context.Context, cancel context.CancelFunc) {
	ctx, end := context.WithTimeout(ctx, t.Timing().Of(timeout))
	asking := &call{node.Address, end}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.asked[asking] = true
	return ctx, func() {
		end()
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.asked, asking)
	}
}

// Leads reports whether node is reachable and is the reported leader.
func (t *Client) Leads(node Node) bool {
	state, _ := t.State()
	return state.Member(state.Leader).Address == node.Address && state.Reports[node.Address] != nil
}

// Blame reports that a call to node failed. Node then returns the leader if that is reachable and confirms that it leads,
// and otherwise the next node.
func (t *Client) Blame(node Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.query.Fail(node.Address)
	t.rank()
}
