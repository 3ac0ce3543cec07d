package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEntriesAfterIncludesTheOffers(t *testing.T) {
	c := newOffering(t, voters(1, 2, 3))
	leader := c.member(1).n
	before := leader.Status()
	offered, _ := c.propose(1, passes(everywhere).unacknowledged())

	entries, ok := leader.EntriesAfter(before.Applied, before.Term)
	require.True(t, ok)
	require.Len(t, entries, 1)
	require.Equal(t, offered, entries[0].GetIndex())

	_, ok = leader.EntriesAfter(before.Applied, before.Term+1)
	require.False(t, ok, "the log has another entry at that index")
	_, ok = leader.EntriesAfter(offered+1, before.Term)
	require.False(t, ok, "the log ends before that index")
}
