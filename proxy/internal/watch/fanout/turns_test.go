package fanout

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/memory"
)

// Streams that have each been granted a small turn must not all be sent a large revision in it.
func TestATurnAdmitsNoRevisionBeyondTheBudget(t *testing.T) {
	const revisionBytes = 60 << 20
	budget := memory.NewBudget(128 << 20)
	mem := NewMemory(budget, nil)
	server := &Server{config: Config{Memory: mem}}
	var paid []*memory.Queue
	all := make([]turns, 3)
	for i := range all {
		all[i].stream = &clientStream{server: server}
		require.True(t, all[i].Turn(0))
	}
	for i := range all {
		paid = append(paid, all[i].pay(revisionBytes, watch.Need{Owed: true}))
		all[i].EndTurn()
	}
	require.Equal(t, []*memory.Queue{mem.Large, nil, nil}, paid)
	require.Equal(t, map[string]int64{"large_revisions": revisionBytes}, budget.Report().GetHeldBytes())
}

// The watches of one stream have different ranges, so each has its own copy of the revision.
func TestATurnAdmitsOneLargeRevision(t *testing.T) {
	const revisionBytes = 60 << 20
	memory := NewMemory(memory.NewBudget(128<<20), nil)
	stream := turns{stream: &clientStream{server: &Server{config: Config{Memory: memory}}}, largest: revisionBytes + 1}
	require.True(t, stream.Turn(0))
	require.Nil(t, stream.pay(revisionBytes, watch.Need{}), "the turn is kept for the first watch")
	require.Same(t, memory.Large, stream.pay(revisionBytes, watch.Need{Owed: true}))
	require.Nil(t, stream.pay(revisionBytes, watch.Need{Owed: true}))
	require.EqualValues(t, revisionBytes, memory.Large.Used())
}
