package deps

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEmbedLinksNoSubcommand(t *testing.T) {
	linked, err := exec.CommandContext(t.Context(), "go", "list", "-deps", ours+"/deploy/embed").Output()
	require.NoError(t, err)
	require.Contains(t, string(linked), ours+"/deploy/internal/standalone")
	for _, path := range []string{"deploy/internal/command", ours + "/cli", "minio-go", "filippo.io/age", "etcd/etcdctl"} {
		require.NotContains(t, string(linked), path)
	}
}
