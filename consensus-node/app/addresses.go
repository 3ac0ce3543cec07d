package app

import (
	"context"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// initialPeerURLs returns the other members' URLs that this member was started with.
func (c *Config) initialPeerURLs() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.listed().PeerURLs(c.Name), c.discovered.Others))))
}

// PeerAddresses returns each config.DialAddress at which others may reach this node: first those in
// the applied member list, unless it has left them, then those that it started with.
func (n *Node) PeerAddresses() (addresses []string) { return n.self.DialAddresses() }

// ReachedAt reports whether this node is the one that answers at an address over the network.
func (n *Node) ReachedAt(ctx context.Context, address string) bool {
	topology, err := n.client.Topology(ctx, address)
	return err == nil && topology.GetMemberId() == n.memberID
}

func (n *Node) unlistedURLs(m member.Member) []string { return n.addresses.Of(m)[len(m.PeerURLs):] }

// hints implements transport.Config.Hints.
func (n *Node) hints() *peerv1.Hints {
	hints := &peerv1.Hints{Unlisted: n.addresses.Unlisted(n.views.Members())}
	if n.tokens.Simple != nil {
		hints.TokenClockMs, hints.TokenClockInUse = n.tokens.Simple.Clock.Read()
	}
	return hints
}

// takeHints implements transport.Config.OnHints.
func (n *Node) takeHints(from uint64, hints *peerv1.Hints) {
	n.addresses.Relay(from, hints.GetUnlisted())
	if n.tokens.Simple != nil {
		n.tokens.Simple.Clock.Merge(hints.GetTokenClockMs(), hints.GetTokenClockInUse())
	}
}

// warnings returns what `holdfast status` shows about this member's data directory and addresses.
func (n *Node) warnings(ctx context.Context) []string {
	warnings := n.dir.RejectedWarnings()
	if stranger := n.prober.Findings().Stranger; stranger != "" {
		warnings = append(warnings, stranger)
	}
	return append(warnings, n.self.Warnings(ctx)...)
}
