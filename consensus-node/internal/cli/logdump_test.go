package cli

import (
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

func TestDumpRefusesWhatIsNoLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	src := config.Source{
		Args: []string{"log", "dump", "--data-dir", dir}, Env: []string{"ETCD_NAME=n1", "ETCD_CONFIG_FILE=x"},
	}
	program := command.Program{Name: "node", Commands: Commands(), Settings: config.NewSet("node")}
	err := program.Main(t.Context(), src, io.Discard, io.Discard)
	require.ErrorContains(t, err, "holds no raft log")
	names, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, names)
}
