package peers

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/config"
)

// Tokens holds the tokens with which this member proves to the others that it belongs to the cluster. It implements
// transport.Tokens and peerauth.Members, and is safe for concurrent use.
//
// Anyone can call as a member, so a token that arrives is only ever sent back to the member that it is said to be for.
// This member gives its own only to listed members, on connections that it has dialled.
type Tokens struct {
	// MemberID and Own are this member's ID and token.
	MemberID uint64
	Own      string
	// Members returns the member list.
	Members   func() []member.Member
	Addresses *Addresses

	mu sync.Mutex
	// given has what each member has given to this one. Members pass on the tokens of the others, for a member that
	// can call one of them but cannot be dialled by it.
	given map[uint64]map[uint64]string
}

// tokenBytesMax limits a token, which becomes part of a header.
const tokenBytesMax = 64

// For implements transport.Tokens.
func (t *Tokens) For(id uint64) map[uint64]string {
	members := t.Members()
	if FindByID(members, id).ID == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	tokens := map[uint64]string{t.MemberID: t.Own}
	for _, m := range members {
		if token := t.given[m.ID][m.ID]; token != "" && m.ID != id {
			tokens[m.ID] = token
		}
	}
	return tokens
}

// Take implements transport.Tokens.
func (t *Tokens) Take(id uint64, tokens map[uint64]string) {
	invalid := func(c rune) bool { return c < '0' || c > 'Z' }
	maps.DeleteFunc(tokens, func(_ uint64, token string) bool {
		return len(token) > tokenBytesMax || strings.ContainsFunc(token, invalid)
	})
	members := t.Members()
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.given) >= announcedMax { // until then, a sender may be a member that the list lacks so far
		maps.DeleteFunc(t.given, func(from uint64, _ map[uint64]string) bool { return FindByID(members, from).ID == 0 })
	}
	if t.given == nil {
		t.given = map[uint64]map[uint64]string{}
	}
	if len(tokens) <= announcedMax {
		t.given[id] = tokens
	}
}

// At implements peerauth.Members.
func (t *Tokens) At(endpoints []string) (ids []uint64) {
	dialled := func(url string) bool {
		return slices.ContainsFunc(endpoints, func(e string) bool { return config.DialAddress(e) == config.DialAddress(url) })
	}
	for _, m := range t.Members() {
		if slices.ContainsFunc(t.Addresses.Of(m), dialled) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Tokens implements peerauth.Members. A member can have several, because one that was passed on may be out of date.
func (t *Tokens) Tokens(ids []uint64) (tokens []string) {
	members := t.Members()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range ids {
		if id == t.MemberID {
			tokens = append(tokens, t.Own)
		}
		for _, from := range members {
			if token := t.given[from.ID][id]; token != "" && !slices.Contains(tokens, token) {
				tokens = append(tokens, token)
			}
		}
	}
	return tokens
}
