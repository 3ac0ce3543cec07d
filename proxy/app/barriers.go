package app

import (
	"cmp"
	"context"
	"fmt"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/freshness"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// follows reports whether watches may start without a quorum. That requires periodic barriers that succeed, because
// they limit how far one member's state can be behind, and cover what the proxy acknowledged before a restart.
func (p *Proxy) follows() bool {
	condition, _ := p.fresh.Condition()
	return condition == freshness.Current && p.topology.Position().Revision > 0 && p.topology.Table().HasLeader()
}

// knownBarrier is fanout.Config.Known.
func (p *Proxy) knownBarrier() (barrier watch.Barrier, usable bool) {
	if own := p.calls.OwnBarrier(); own != nil {
		barrier = barrierOf(own, watch.FromMember)
	} else {
		table := p.topology.Table()
		member := cmp.Or(table.Node(table.Own).ID, table.Leader)
		barrier.Header = wire.Header{ClusterID: table.ClusterID, MemberID: member, Term: table.Term}
		barrier.Source = watch.FromProxy
	}
	return p.reached().raise(barrier), p.follows()
}

// position is how far the history and its compaction have come.
type position struct{ revision, compactRevision int64 }

// reached returns what the proxy has acknowledged or learned. One member's state may be behind it.
func (p *Proxy) reached() position {
	revision, compactRevision := p.edge.Acknowledged()
	return position{max(revision, p.topology.Position().Revision), compactRevision}
}

// raise returns a barrier that covers the position.
func (at position) raise(barrier watch.Barrier) watch.Barrier {
	barrier.Header.Revision = max(barrier.Header.Revision, at.revision)
	barrier.CompactRevision = max(barrier.CompactRevision, at.compactRevision)
	return barrier
}

// nearestBarrier returns the state of the member that serves the proxy's small reads, without a read index. It is
// quorumBarrier while the proxy does not follow the cluster.
func (p *Proxy) nearestBarrier(ctx context.Context) (watch.Barrier, error) {
	if !p.follows() {
		return p.quorumBarrier(ctx)
	}
	return p.barrier(ctx, watch.FromMember)
}

// quorumBarrier returns the result of a linearizable read, or the state of any member if there is no quorum.
func (p *Proxy) quorumBarrier(ctx context.Context) (watch.Barrier, error) {
	return p.barrier(ctx, watch.FromQuorum)
}

// barrier asks a node. It first waits while a new watch would miss writes for lack of a hub.
func (p *Proxy) barrier(ctx context.Context, source watch.Source) (watch.Barrier, error) {
	if err := p.fresh.AwaitHub(ctx, p.topology.Timing().Request()); err != nil {
		return watch.Barrier{}, err
	}
	reached, call := p.reached(), calls.Barrier(routing.Barrier)
	call.Local = source == watch.FromMember
	answer, err := p.calls.DoOrLocal(ctx, call)
	if err != nil {
		return watch.Barrier{}, err
	}
	var response consensusv1.ReadBarrierResponse
	if err := response.UnmarshalVT(answer.GetResponse()); err != nil {
		return watch.Barrier{}, fmt.Errorf("app: cannot decode the read barrier response: %w", err)
	}
	return reached.raise(barrierOf(&response, source)), nil
}

func barrierOf(response *consensusv1.ReadBarrierResponse, source watch.Source) watch.Barrier {
	return watch.Barrier{
		Header: wire.Header{
			ClusterID: response.GetClusterId(), MemberID: response.GetMemberId(),
			Revision: response.GetRevision(), Term: response.GetTerm(),
		},
		CompactRevision: response.GetCompactRevision(), Source: source,
	}
}
