package operator

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// etcdutl preallocates a WAL of 64 MB, which must not decide whether a member fits its container.
func TestFirstStartAfterEtcdutlNeedsNoExtraMemory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	flags, client := member(t, "m1")
	peakKiB := func(dataDir string, use func()) int {
		p := start(t, dir, nil, "holdfast", append(flags, "--data-dir", dataDir)...)
		defer p.Kill()
		put(t, client, "k")
		use()
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
		require.NoError(t, err)
		peak, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
		require.NoError(t, err)
		return peak
	}
	ordinary := peakKiB("old", func() { etcdctl(t, client, "snapshot", "save", filepath.Join(dir, "saved.db")) })
	restore := append([]string{"snapshot", "restore", "saved.db", "--data-dir=new", "--name=m1"}, flags[8:]...)
	p := start(t, dir, nil, "etcdutl", restore...)
	require.Zero(t, p.ExitCode(t), p.Output())
	require.Less(t, peakKiB("new", func() {}), ordinary+48<<10)
}
