package identity

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A container that sets no peer URL records its own address, at which a copy of its volume finds the original.
func TestACopyOfALoneMemberWithoutAPeerURLIsIndependent(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, other := newCluster(t, false, "prod", "a").startAll(), newCluster(t, false, "prod", "b")
		original, clone := c.members[0].stop(), other.members[0]
		require.NoError(t, os.CopyFS(clone.data, os.DirFS(original.data)))
		c.start(original)
		clone.name = original.name
		other.launch(clone)
		clone.refuses("is a copy")

		clone.flags = []string{"--initial-advertise-peer-urls=http://localhost:2380", "--initial-cluster="}
		other.start(clone)
		serves(clone)
		got, err := original.client().Get(t.Context(), "probe")
		require.NoError(t, err)
		require.Empty(t, got.Kvs)
		staysHealthy(t, original, clone)
		serves(original, clone)
	})
}
