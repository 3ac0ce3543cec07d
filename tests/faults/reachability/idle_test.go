package reachability

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// The messages that detect faults are all that an idle cluster sends. Three members of etcd send 2,800 bytes a second.
func TestAnIdleClusterIsQuiet(t *testing.T) {
	for shape, test := range map[string]struct {
		start             func(testing.TB, framework.Options) *framework.Cluster
		bytesPerSecondMax int64
	}{
		"standalone": {framework.StandaloneCluster, 5400},
		"split":      {framework.Split, 12_600},
	} {
		sim.Run(t, shape, func(t *testing.T) {
			r := startRig(t, test.start)
			r.Client(t).Watch(t.Context(), "unused")
			const seconds = 30
			time.Sleep(70 * time.Second) // proxies report their load for a minute after the last call
			before := r.network.Carried()
			time.Sleep(seconds * time.Second)
			bytesPerSecond := (r.network.Carried() - before) / seconds
			t.Logf("%d bytes a second", bytesPerSecond)
			require.LessOrEqual(t, bytesPerSecond, test.bytesPerSecondMax)
		})
	}
}
