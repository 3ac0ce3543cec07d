package collector

import (
	"math"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// collections counts those that have ended.
func collections() uint32 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.NumGC
}

// huge reports whether a large part of memory is marked for huge pages. A mapping's flags are on
// its last line.
func huge(t *testing.T) bool {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	require.NoError(t, err)
	for line := range strings.Lines(string(maps)) {
		if strings.HasPrefix(line, "VmFlags:") && strings.Contains(line, " hg") {
			return true
		}
	}
	return false
}

// It has a process of its own, in which no other test sets the pace.
func TestFilling(t *testing.T) {
	const alone = "HOLDFAST_TEST_ALONE"
	if os.Getenv(alone) == "" {
		command := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFilling$")
		command.Env = append(os.Environ(), alone+"=1")
		output, err := command.CombinedOutput()
		require.NoError(t, err, "%s", output)
		return
	}
	const bytes, piece = 64 << 20, 1 << 10
	done := Filling(bytes)
	before := collections()
	kept := make([][]byte, bytes/piece)
	for i := range kept {
		kept[i] = make([]byte, piece)
	}
	require.Equal(t, before, collections(), "collections while nothing is garbage")
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage/enabled"); err == nil {
		require.True(t, huge(t))
		done()
		require.False(t, huge(t))
	}
	runtime.KeepAlive(kept)

	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	before = collections()
	Filling(bytes)()
	require.Equal(t, before, collections())
	require.NotEqual(t, int64(math.MaxInt64), debug.SetMemoryLimit(-1))
}
