package wal

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// The file must not show whether an entry was copied into the group's buffer.
func TestLargeEntriesAreWrittenWithoutACopy(t *testing.T) {
	const large = 1 << 20
	var spliced, copied group
	spliced.reset()
	copied.reset()
	random := rand.NewChaCha8([32]byte{})
	for i, size := range []int{large, large + 1, 5, large + 7, 0, large + 8, 9, large + 3} {
		e := &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: new(uint64(1)), Index: new(uint64(125 + i)), Data: make([]byte, size)}
		_, _ = random.Read(e.GetData()) // never fails
		require.NoError(t, spliced.addEntry(e))
		require.NoError(t, copied.addMessage(recordEntry, e))
	}
	require.Less(t, len(spliced.buf), 1000)
	require.Equal(t, copied.size(), spliced.size())
	at := place{seq: 1, salt: 2, end: 64, chain: 3}
	require.Equal(t, copied.finish(kindData, at, 0), spliced.finish(kindData, at, 0))

	file, err := os.Create(filepath.Join(t.TempDir(), "segment"))
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, spliced.writeTo(file, at.end))
	written, err := os.ReadFile(file.Name())
	require.NoError(t, err)
	require.True(t, bytes.Equal(copied.buf, written[at.end:]))
}
