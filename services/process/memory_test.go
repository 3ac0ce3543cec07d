package process

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAProgramTakesItsMemoryLimitFromItsOwnEnvironment(t *testing.T) {
	for value, want := range map[string]int64{
		"": debug.SetMemoryLimit(-1), "off": math.MaxInt64, "1000": 1000, "1000B": 1000, "64MiB": 64 << 20, "2GiB": 2 << 30,
	} {
		require.Equal(t, want, memoryLimit([]string{"GOMEMLIMIT=1KiB", "GOMEMLIMIT=" + value, "OTHER=1"}), value)
	}
}
