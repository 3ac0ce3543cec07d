package app

import (
	"cmp"
	"context"
	"fmt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/background/consistency"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// buildComparisons builds the parts that keep this member identical to its peers. They get the state machine and
// the Reconciler once those exist.
func (n *Node) buildComparisons() {
	recheck := func() { offer(n.damaged, struct{}{}) }
	n.hashChecker = peers.NewHashChecker(&peers.HashChecker{MemberID: n.memberID, Dir: n.dir, Settle: n.cfg.election(), Log: n.log, Changed: recheck})
	n.verifier = consistency.NewVerifier(&consistency.Verifier{Dir: n.dir, Replace: n.cfg.auto.Enabled, Log: n.log, Changed: recheck})
	n.prober = peers.NewProber(&peers.Prober{
		Copied: n.cfg.flags().Copied, Changed: n.registry.Changed, Token: n.cfg.InitialToken,
	}, n.cfg.initialPeerURLs())
}

// founderCheck returns the check for peers.NewFounderCheck, or nil if the member needs none. A member
// that --auto-membership has bootstrapped needs none, because all others had answered that they were empty.
// The flag alone does not show that: a start without it may have written the log.
func (n *Node) founderCheck() func(context.Context, *consensusv1.Topology) error {
	if len(n.cfg.discovered.JoinState.Founders) > 0 || !n.startedEmpty() || !n.disk.BeforeFirstElection() {
		return nil
	}
	flags, initial := n.cfg.flags(), n.disk.Initial
	if initial == nil { // the flags have changed since the first start
		initial = n.views.Members().Members()
	}
	if len(initial) == 1 { // it elects itself before any check ends, so the Prober stops it, and records that
		n.loneFounder = true
		return nil
	}
	return func(ctx context.Context, topology *consensusv1.Topology) error {
		return flags.CheckFounder(ctx, n.memberID, initial, topology)
	}
}

// admit implements transport.Config.Admit. It calls a member that announces no URLs at its listed ones.
func (n *Node) admit(ctx context.Context, id uint64, peerURLs []string) error {
	if n.loneFounder && len(n.views.Members().Members()) <= 1 {
		return fmt.Errorf("this member has started empty and alone, and has not added member %x", id)
	}
	if len(peerURLs) == 0 {
		m, _ := n.views.Members().Get(id)
		peerURLs = m.PeerURLs
	}
	if !n.startedEmpty() {
		return n.restored.Admit(ctx, id, peerURLs)
	}
	return n.founder.Admit(ctx, id, peerURLs)
}

func (n *Node) startedEmpty() bool {
	return n.machine.RunningHash.Origin() == peerv1.Origin_ORIGIN_EMPTY
}

func (n *Node) disputed() bool { return n.hashChecker.Dispute() != nil }

// untrusted returns why the member's data may differ from the others', or nil.
func (n *Node) untrusted() error { return cmp.Or(n.hashChecker.Dispute(), n.verifier.Err()) }

func (n *Node) conflict() (text string, outnumbered bool) {
	found := n.prober.Findings()
	return found.Conflict, found.Outnumbered
}
