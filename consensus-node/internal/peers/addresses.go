package peers

import (
	"maps"
	"slices"
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// announcedMax limits the members whose announcements are remembered. Clusters are far smaller.
const announcedMax = 64

// Addresses records the peer URLs that members announce. The member list may lack them: a member can move without
// `member update`, and one that was down has an old list. They are only hints, because each connection checks who answers.
// It is safe for concurrent use.
type Addresses struct {
	// Changed is called after each change. It must not block.
	Changed func()

	mu sync.Mutex
	// announced has what each member says about itself, and relayed what each says about the others. Two members
	// that have both moved learn of each other only from a third.
	announced map[uint64][]string
	relayed   map[uint64][]*peerv1.UnlistedURLs
}

// Announce records the URLs that a member gives as its own.
func (a *Addresses) Announce(id uint64, urls []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(urls) == 0 || slices.Equal(a.announced[id], urls) || a.announced[id] == nil && len(a.announced) >= announcedMax {
		return
	}
	if a.announced == nil {
		a.announced = map[uint64][]string{}
	}
	a.announced[id] = slices.Clone(urls)
	a.Changed()
}

// Relay records the result of Unlisted at another member.
func (a *Addresses) Relay(from uint64, unlisted []*peerv1.UnlistedURLs) {
	a.mu.Lock()
	defer a.mu.Unlock()
	same := func(x, y *peerv1.UnlistedURLs) bool {
		return x.GetMemberId() == y.GetMemberId() && slices.Equal(x.GetUrls(), y.GetUrls())
	}
	if slices.EqualFunc(a.relayed[from], unlisted, same) || len(unlisted) > announcedMax || a.relayed[from] == nil && len(a.relayed) >= announcedMax {
		return
	}
	if a.relayed == nil {
		a.relayed = map[uint64][]*peerv1.UnlistedURLs{}
	}
	a.relayed[from] = unlisted
	a.Changed()
}

// Unlisted returns the URLs that members have announced themselves and that the list lacks.
func (a *Addresses) Unlisted(list *member.List) (unlisted []*peerv1.UnlistedURLs) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range list.Members() {
		if urls := appendMissing(m.PeerURLs, a.announced[m.ID])[len(m.PeerURLs):]; len(urls) > 0 {
			unlisted = append(unlisted, &peerv1.UnlistedURLs{MemberId: m.ID, Urls: urls})
		}
	}
	return unlisted
}

// Of returns all URLs at which a member may run, beginning with its listed ones.
func (a *Addresses) Of(m member.Member) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	urls := appendMissing(m.PeerURLs, a.announced[m.ID])
	for _, from := range slices.Sorted(maps.Keys(a.relayed)) {
		for _, u := range a.relayed[from] {
			if u.GetMemberId() == m.ID {
				urls = appendMissing(urls, u.GetUrls())
			}
		}
	}
	return urls
}

// Members forgets the members that the list has removed, and returns the others that have announced themselves.
func (a *Addresses) Members(list *member.List) []uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.announced, func(id uint64, _ []string) bool { return list.IsRemoved(id) })
	maps.DeleteFunc(a.relayed, func(id uint64, _ []*peerv1.UnlistedURLs) bool { return list.IsRemoved(id) })
	return slices.Collect(maps.Keys(a.announced))
}

// PeerURLs returns the peer URLs of the members, without those of the member except.
func PeerURLs(members []member.Member, except uint64) (urls []string) {
	for _, m := range members {
		if m.ID != except {
			urls = append(urls, m.PeerURLs...)
		}
	}
	return urls
}

// FindByID returns the member with the ID, or the zero Member.
func FindByID(members []member.Member, id uint64) member.Member {
	if i := slices.IndexFunc(members, func(m member.Member) bool { return m.ID == id }); i >= 0 {
		return members[i]
	}
	return member.Member{}
}

// appendMissing returns urls followed by those of more that it lacks. It does not modify urls.
func appendMissing(urls, more []string) []string {
	urls = slices.Clip(urls)
	for _, url := range more {
		if !slices.Contains(urls, url) {
			urls = append(urls, url)
		}
	}
	return urls
}
