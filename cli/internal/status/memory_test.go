package status

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func TestMemoryHolders(t *testing.T) {
	t.Parallel()
	processes := []*statusv1.Instance{
		{Name: "older"},
		{Name: "idle", Memory: &consensusv1.MemoryBudget{SizeBytes: 100 << 20}},
		{Name: "busy", Memory: &consensusv1.MemoryBudget{SizeBytes: 100 << 20, HeldBytes: map[string]int64{"raft_log": 1 << 19, "watch_catch_up": 25 << 20}}},
	}
	require.Empty(t, screen{}.memoryLines(processes[:2]))
	require.Equal(t, `
NAME  BUDGET    HELD     HELD BY
busy  100.0MiB  25.5MiB  watch_catch_up 25.0MiB, raft_log 0.5MiB
`, strings.Join(screen{}.memoryLines(processes), ""))
	require.Contains(t, screen{allMemory: true}.memoryLines(processes), "idle  100.0MiB  0.0MiB   -\n")
}
