package peers

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// Self is what this member says about itself to other processes: its addresses and its generation.
type Self struct {
	ClusterID, MemberID uint64
	Views               *node.Views
	// URLs are the advertised peer URLs. FlagURLs are those of the flag, if the stored ones have replaced them.
	URLs, FlagURLs []string
	// Moved is set if the member has started at another address than the member list has.
	Moved bool
	// Predecessor is the generation from which this member's was forced or restored, or nil.
	Predecessor *uint64
}

// AnnouncedURLs returns the peer URLs that this member gives as its own. A member that has moved runs at the URLs of
// its flag, even if the list has them for another member. Otherwise the flag may be out of date, and a URL that
// the list has for another member is one that this member has left.
func (s *Self) AnnouncedURLs(list *member.List) []string {
	urls := slices.Concat(s.URLs, s.FlagURLs)
	if s.Moved {
		return urls
	}
	taken := PeerURLs(list.Members(), s.MemberID)
	return slices.DeleteFunc(urls, func(url string) bool { return slices.Contains(taken, url) })
}

// DialAddresses returns each config.DialAddress at which others may reach this node: first those in
// the applied member list, unless it has left them, then those that it started with.
func (s *Self) DialAddresses() (addresses []string) {
	list := s.Views.Members()
	urls := s.AnnouncedURLs(list)
	if self, _ := list.Get(s.MemberID); !s.Moved {
		urls = slices.Concat(self.PeerURLs, urls)
	}
	for _, url := range urls {
		addresses = append(addresses, config.DialAddress(url))
	}
	return addresses
}

// Warnings returns a warning if the member has moved and the member list still has its old address.
func (s *Self) Warnings(ctx context.Context) []string {
	self, listed := s.Views.Members().Get(s.MemberID)
	if !listed || !s.Moved || config.SameURLs(ctx, self.PeerURLs, s.URLs) {
		return nil
	}
	const warning = "it has moved, and the member list still has %s: run `holdfast ctl member update %x --peer-urls=%s`"
	urls := logging.ShellWord(strings.Join(s.URLs, ","))
	return []string{fmt.Sprintf(warning, strings.Join(self.PeerURLs, ","), s.MemberID, urls)}
}

// Lineage returns the generation that callers must belong to, and whether it is known.
func (s *Self) Lineage() (generation.ID, bool) {
	state := s.ownState()
	if state == nil || state.GenerationPending() { // a pending generation matches no caller's
		return generation.ID{}, state != nil
	}
	return generation.ID{Cluster: s.ClusterID, Generation: state.Generation()}, true
}

// Generation implements transport.Config.Generation.
func (s *Self) Generation() (own, predecessor *uint64) {
	switch state := s.ownState(); {
	case state == nil:
		return nil, nil
	case state.GenerationPending():
		return nil, s.Predecessor
	default:
		return new(state.Generation()), nil
	}
}

// ownState returns the applied state if it lists this member. Until then a joining member may be replaying
// earlier generations.
func (s *Self) ownState() *apply.View {
	if state := s.Views.State(); state != nil {
		if _, listed := state.Members.Get(s.MemberID); listed {
			return state
		}
	}
	return nil
}
