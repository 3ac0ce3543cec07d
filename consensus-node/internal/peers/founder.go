package peers

import (
	"context"
	"fmt"
	"sync/atomic"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// FounderCheck keeps an initial member that has lost its data from voting under its old ID. The same
// check precedes the first start, but a peer that is down then cannot answer it. So a member that
// began empty repeats the check with each peer before they exchange Raft messages, until it has a
// leader. It is safe for concurrent use.
type FounderCheck struct {
	client Client
	check  func(context.Context, *consensusv1.Topology) error
	ended  atomic.Bool
	// refused ends with the first error of check as its cause.
	refused context.Context
	refuse  context.CancelCauseFunc
}

// NewFounderCheck returns a FounderCheck that passes each peer's topology to check, which returns an
// error if this member must not run. With a nil check, it admits all peers.
func NewFounderCheck(client Client, check func(context.Context, *consensusv1.Topology) error) *FounderCheck {
	f := &FounderCheck{client: client, check: check}
	f.refused, f.refuse = context.WithCancelCause(context.Background())
	f.ended.Store(check == nil)
	return f
}

// End makes Admit accept all peers, unless one has shown that this member must not run. Call it
// before the member records its client URLs, because the peers then report that it has run.
func (f *FounderCheck) End() { f.ended.Store(true) }

// Admit implements transport.Config.Admit. It takes at most QueryTimeout.
func (f *FounderCheck) Admit(ctx context.Context, id uint64, peerURLs []string) error {
	if f.err() != nil || f.ended.Load() {
		return f.err()
	}
	topology := f.client.topologyOf(ctx, id, peerURLs)
	if topology == nil {
		return fmt.Errorf("the member that has started empty cannot ask member %x at %v whether it has run before",
			id, peerURLs)
	}
	if err := f.check(ctx, topology); err != nil && !f.ended.Load() {
		f.refuse(err)
	}
	return f.err()
}

// topologyOf returns the topology of a member of this cluster, or nil if it answers at none of the URLs.
func (c Client) topologyOf(ctx context.Context, id uint64, peerURLs []string) *consensusv1.Topology {
	for _, topology := range c.Topologies(ctx, peerURLs) {
		if topology.GetMemberId() == id && topology.GetClusterId() == c.Hello.GetClusterId() {
			return topology
		}
	}
	return nil
}

// Run returns an error once a peer has shown that this member must not run, or nil when ctx ends.
func (f *FounderCheck) Run(ctx context.Context) error {
	select {
	case <-f.refused.Done():
	case <-ctx.Done():
	}
	return f.err()
}

func (f *FounderCheck) err() error { return context.Cause(f.refused) }
