package source

import (
	"context"
	"sync"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Reached returns the last time at which a reachable node had every revision seen on the bus. If that was long
// ago, history and previous values are unavailable, even if live changes still arrive.
func (f *Feeder) Reached() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reached
}

// round is the head revision on the bus at the start of one round of probes.
type round struct {
	at   time.Time
	head int64
}

// probe periodically fetches the head revision of every joined node. Asking only some would not do: a node
// that is cut off from the leader answers too, and a silent one would delay the others.
func (f *Feeder) probe(ctx context.Context) {
	var probing sync.WaitGroup
	defer probing.Wait()
	var previous round
	for clock.Pause(ctx, clock.Next(probeEvery)) == nil {
		// A follower is usually a little behind the bus, so the previous round counts too.
		rounds := [...]round{previous, {time.Now(), int64(f.follower.BusPosition())}}
		expected := max(previous.head, f.probed.Load())
		previous = rounds[1]
		state, _ := f.config.Topology.State()
		for _, endpoint := range state.Endpoints {
			node := endpoint.Address
			if state.Reports[node] == nil { // unreachable, or of another history whose revisions mean nothing here
				f.config.Nodes.has(node, 0)
				continue
			}
			if !f.follows(node) && f.config.Nodes.knownToHave(node, previous.head) {
				continue // it would only serve history, and there is no newer one
			}
			probing.Go(func() { f.probeNode(ctx, node, rounds[:], expected) })
		}
	}
}

// probeNode records one node's head revision. The node counts as current if it has the expected revision,
// which is the highest one that the hub knew at the previous round of probes.
func (f *Feeder) probeNode(ctx context.Context, node string, rounds []round, expected int64) {
	// The node keeps sending until the cancellation reaches it, so ask for little.
	m, err := f.follower.Peek(ctx, node, &consensusv1.FeedRequest{Name: f.config.Name, LeasesOnly: true})
	head := m.GetHeadRevision()
	f.config.Nodes.has(node, head)
	f.config.Nodes.setCurrent(node, err == nil && head >= expected)
	if err != nil {
		f.config.Log.Debug("cannot get a node's current revision", "endpoint", node, "error", err)
		return
	}
	f.mu.Lock()
	for _, r := range rounds {
		if head >= r.head && r.at.After(f.reached) {
			f.reached = r.at
		}
	}
	f.mu.Unlock()
	if f.follows(node) {
		f.probed.Raise(head)
		f.config.Know(head)
	}
}
