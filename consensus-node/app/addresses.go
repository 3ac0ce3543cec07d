package app

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/config"
)

// initialPeerURLs returns the other members' URLs that this member was started with.
func (c *Config) initialPeerURLs() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.listed().PeerURLs(c.Name), c.discovered.Others))))
}

// announcedURLs returns the peer URLs that this member gives as its own. A member that has moved runs at the URLs of
// its flag, even if the list has them for another member. Otherwise the flag may be out of date, and a URL that
// the list has for another member is one that this member has left.
func (n *Node) announcedURLs(list *member.List) []string {
	urls := append(n.cfg.AdvertisePeerURLs.Strings(), n.cfg.discovered.FlagURLs...)
	if n.cfg.discovered.Moved {
		return urls
	}
	taken := peers.PeerURLs(list.Members(), n.memberID)
	return slices.DeleteFunc(urls, func(url string) bool { return slices.Contains(taken, url) })
}

// PeerAddresses returns each config.DialAddress at which others may reach this node: first those in
// the applied member list, unless it has left them, then those that it started with.
func (n *Node) PeerAddresses() (addresses []string) {
	list := n.views.Members()
	urls := n.announcedURLs(list)
	if self, _ := list.Get(n.memberID); !n.cfg.discovered.Moved {
		urls = slices.Concat(self.PeerURLs, urls)
	}
	for _, url := range urls {
		addresses = append(addresses, config.DialAddress(url))
	}
	return addresses
}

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
	self, listed := n.views.Members().Get(n.memberID)
	if own := n.cfg.AdvertisePeerURLs.Strings(); listed && n.cfg.discovered.Moved && !config.SameURLs(ctx, self.PeerURLs, own) {
		warnings = append(warnings, fmt.Sprintf("it has moved, and the member list still has %s: run `holdfast ctl member update %x --peer-urls=%s`",
			strings.Join(self.PeerURLs, ","), n.memberID, strings.Join(own, ",")))
	}
	return warnings
}
