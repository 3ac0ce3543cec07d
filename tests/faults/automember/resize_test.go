package automember

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestResize(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c", "d", "e")
		all[:1].found()
		all[1:3].start(all[:3])
		all[:3].whole()

		// a still lists only itself.
		all[:1].wipe().start(all[:1])
		all[0].await("another member has contacted this process")
		all[0].stop(syscall.SIGTERM).start(all[:3])
		all[3:].start(all)
		all.whole()

		all[4].stop(syscall.SIGKILL) // misses the resize
		holdfast(t, "resize", all[:3].flag())
		require.Equal(t, 3, all[3].exitCode())
		for _, m := range all[3:].start(all) { // as a supervisor would
			m.waits("a resize has retired the name")
			require.Empty(t, m.stop(syscall.SIGTERM).setAside())
		}
		all[:3].whole()

		file := filepath.Join(t.TempDir(), "holdfast.yml")
		settings := "listen-client-urls: " + all[0].client + "\n" + strings.Replace(all[:1].flag(), "--initial-cluster=", "initial-cluster: ", 1)
		require.NoError(t, os.WriteFile(file, []byte(settings), 0o600))
		holdfast(t, "resize", "--config-file", file)
		all[1:2].wipe().start(all[:3])[0].waits("a resize has retired the name")
		require.Equal(t, 3, all[2].exitCode())
		all[0].stop(syscall.SIGKILL).start(all[:1])
		all[:1].whole()

		holdfast(t, "resize", all[:3].flag())
		all[2].start(all[:3]) // with its retained volume
		all[:3].whole()
		require.Len(t, all[2].setAside(), 1)
	})
}
