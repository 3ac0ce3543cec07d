package app

import (
	"context"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/lifecycle"
)

// buildHistory builds the parts that keep this member identical to its peers. They get the state machine and
// the Keeper once those exist.
func (n *Node) buildHistory() {
	n.agreement = peers.NewAgreement(&peers.Agreement{
		MemberID: n.memberID, Dir: n.dir, Settle: n.cfg.election(), Log: n.log, Changed: func() { offer(n.damaged, struct{}{}) },
	})
	n.rivals = &peers.Rivals{Listed: slices.Concat(n.cfg.listed().PeerURLs(n.cfg.Name), n.cfg.discovered.Others), Changed: n.registry.Changed}
	n.locator = &peers.Locator{Interval: n.cfg.election(), Copied: n.cfg.flags().Copied}
}

func (n *Node) historyParts() []lifecycle.Part {
	return []lifecycle.Part{
		{Name: "history", Run: func(ctx context.Context) error { return n.markUnusable(n.agreement.Run(ctx)) }},
		{Name: "other generations", Run: n.rivals.Run},
		{Name: "copy check", Run: n.locator.Run},
	}
}

func (n *Node) startedEmpty() bool { return n.machine.History.Origin() == peerv1.Origin_ORIGIN_EMPTY }

func (n *Node) disputed() bool { return n.agreement.Dispute() != nil }

func (n *Node) conflict() (text string, outnumbered bool) {
	conflict := n.rivals.Conflict()
	return conflict.Text, conflict.Outnumbered
}
