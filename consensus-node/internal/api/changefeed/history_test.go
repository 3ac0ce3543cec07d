package changefeed

import (
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
)

// A hub in the same process keeps the revision as it is, and counts only its encoded size.
func TestScannedRevisionHoldsItsValueOnce(t *testing.T) {
	row := append([]byte("key"), make([]byte, 1000)...)
	scanned := weak.Make(&row[0])
	revision := feedRevision(2, []mvcc.Event{{Kv: &mvccpb.KeyValue{Key: row[:3], Value: row[3:]}}})
	runtime.GC()
	require.Nil(t, scanned.Value())
	require.Equal(t, "key", string(revision.GetEvents()[0].GetKey()))
}
