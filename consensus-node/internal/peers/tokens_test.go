package peers

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
)

func TestTokensGoOnlyToListedMembers(t *testing.T) {
	members := []member.Member{
		{ID: 1}, {ID: 2, PeerURLs: []string{"http://b:1"}}, {ID: 3, PeerURLs: []string{"http://c:1"}},
	}
	tokens := &Tokens{MemberID: 1, Own: "A", Members: func() []member.Member { return members }, Addresses: &Addresses{}}
	tokens.Take(2, map[uint64]string{2: "B", 3: "OLDC"})
	tokens.Take(3, map[uint64]string{3: "C", 2: "not a token\n"})
	tokens.Take(9, map[uint64]string{2: "FORGED", 9: "X"})

	require.Equal(t, map[uint64]string{1: "A", 3: "C"}, tokens.For(2))
	require.Empty(t, tokens.For(9))
	require.Equal(t, []string{"B"}, tokens.Tokens(tokens.At([]string{"b:1"})))
	require.Equal(t, []string{"OLDC", "C"}, tokens.Tokens(tokens.At([]string{"http://c:1"})))
	require.Empty(t, tokens.At([]string{"https://b:1", "d:1"}))
}
