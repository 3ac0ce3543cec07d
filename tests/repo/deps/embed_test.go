package deps

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil/deptest"
)

func TestEmbedLinksNoSubcommand(t *testing.T) {
	linked, err := exec.CommandContext(t.Context(), "go", "list", "-deps", ours+"/deploy/embed").Output()
	require.NoError(t, err)
	require.Contains(t, string(linked), ours+"/deploy/internal/standalone")
	for _, path := range []string{"deploy/internal/command", ours + "/cli", "minio-go", "filippo.io/age", "etcd/etcdctl"} {
		require.NotContains(t, string(linked), path)
	}
}

func TestOnlyTheProgramLinksEtcdctl(t *testing.T) {
	const because = "importing etcdctl changes cobra's settings, also in a program that embeds a member"
	deptest.Check(t, filepath.Join(root(t), "cli"),
		deptest.Rule{Import: "go.etcd.io/etcd/etcdctl", Allowed: []string{"internal/ctl"}, Because: because},
		deptest.Rule{Import: ours + "/cli/internal/ctl", Allowed: []string{"ctl"}, Because: because},
		deptest.Rule{Import: ours + "/cli/ctl", Because: because})
	deptest.Check(t, filepath.Join(root(t), "deploy"),
		deptest.Rule{Import: "go.etcd.io/etcd/etcdctl", Because: because},
		deptest.Rule{Import: ours + "/cli/ctl", Allowed: []string{"holdfast"}, Because: because})
}
