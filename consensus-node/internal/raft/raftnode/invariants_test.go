//go:build invariants || race

package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
)

func TestACutBeyondTheDatabasePanics(t *testing.T) {
	state := &testState{}
	state.durable.Index = 5
	a := &appender{n: &Node{applier: state}}
	require.PanicsWithValue(t, "invariant violated: the log was truncated beyond the database", func() {
		_ = a.cut(wal.SnapshotRecord{Index: 6})
	})
}
