package operator

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestCommandRefusesAnEmptyProtection(t *testing.T) {
	t.Parallel()
	endpoint := framework.Standalone(t, framework.Options{}).Endpoints()[0]
	for _, c := range []struct{ variable, args, setting string }{
		{"", "backup run --to=bucket --encryption-key-file=", "--encryption-key-file"},
		{"HOLDFAST_ENCRYPTION_KEY_FILE=", "backup run --to=bucket", "HOLDFAST_ENCRYPTION_KEY_FILE"},
		{"", "status --cacert=", "--cacert"},
		{"", "ctl put k v --cacert=", "--cacert"},
		{"HOLDFAST_CACERT=", "ctl put k v", "HOLDFAST_CACERT"},
		{"ETCDCTL_CACERT=", "ctl put k v", "ETCDCTL_CACERT"},
		{"ETCDCTL_CACERT=", "backup run --to=bucket", "ETCDCTL_CACERT"},
		{"", "migrate status --to-cacert= --from=" + endpoint + " --to=" + endpoint, "--to-cacert"},
	} {
		cmd := exec.CommandContext(bounded(t), framework.Program(t, "holdfast"), strings.Fields(c.args)...)
		cmd.Dir, cmd.Env = t.TempDir(), append(strings.Fields(c.variable), "ETCDCTL_ENDPOINTS="+endpoint)
		output, err := cmd.CombinedOutput()
		require.Error(t, err, "%s: %s", c.args, output)
		require.Contains(t, string(output), c.setting+" is empty")
		require.NoDirExists(t, filepath.Join(cmd.Dir, "bucket"))
	}
}
