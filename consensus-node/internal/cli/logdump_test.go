package cli

import (
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
)

func TestDumpRefusesWhatIsNoLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	src := config.Source{Args: []string{"--data-dir", dir}, Env: []string{"ETCD_NAME=n1", "ETCD_CONFIG_FILE=x"}}
	err := runDump("log dump", src, io.Discard)
	require.ErrorContains(t, err, "holds no raft log")
	names, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, names)
}
