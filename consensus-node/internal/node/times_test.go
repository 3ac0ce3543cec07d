package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

func TestImportedRevisionsHaveOnlyABound(t *testing.T) {
	var times Times
	step := []*journalv1.Command{{Command: &journalv1.Command_ImportStep{ImportStep: []byte{1}}}}
	times.add(&journalv1.Entry{UnixMs: 1000, Commands: step}, 1, 50, -1, &dbformat.Batch{})
	times.add(&journalv1.Entry{UnixMs: 5000, Commands: step}, 50, 50, -1, &dbformat.Batch{}) // the cutover
	times.add(&journalv1.Entry{UnixMs: 9000}, 50, 51, -1, &dbformat.Batch{})

	imported, written := times.View().TimeOf(20), times.View().TimeOf(51)
	require.Equal(t, []any{true, int64(0), int64(5000)}, []any{imported.GetUncertain(), imported.GetUnixMs(), imported.GetLatestUnixMs()})
	require.Equal(t, []any{false, int64(9000)}, []any{written.GetUncertain(), written.GetUnixMs()})
}
