package clock_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The program is one of its own, built as ours are: the race detector links with cgo.
func TestSlackenReachesOtherThreadsAndLeavesAChoiceAlone(t *testing.T) {
	program := filepath.Join(t.TempDir(), "slack")
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-trimpath", "-o", program, "./testdata/slack")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	output, err := build.CombinedOutput()
	require.NoError(t, err, "%s", output)
	for before, after := range map[string]string{"50µs": "500µs", "1µs": "1µs", "2ms": "2ms"} {
		output, err := exec.CommandContext(t.Context(), program, before).CombinedOutput()
		require.NoError(t, err, "%s", output)
		require.Equal(t, after, string(output))
	}
}
