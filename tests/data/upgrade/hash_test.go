package upgrade

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// Each build leads in turn, and compares the hashes from before a compaction.
func TestCompactionRaisesNoAlarmInAMixedCluster(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{
		Args: []string{"--corrupt-check-time=100ms", "--log-level=debug"},
	})
	restartWith(t, c, "s1", framework.Released)
	client := c.Client(t)
	for _, name := range []string{"s1", "s2"} {
		var revision int64
		for range 2 {
			put, err := client.Put(bounded(t), "key", name)
			require.NoError(t, err)
			revision = put.Header.Revision
		}
		_, err := client.Compact(bounded(t), revision, clientv3.WithCompactPhysical())
		require.NoError(t, err)
		status, err := client.Status(bounded(t), c.ClientURL(name))
		require.NoError(t, err)
		before := len(c.Output(t))
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			_, _ = client.MoveLeader(bounded(t), status.Header.MemberId) // fails at a follower
			assert.Regexp(collect, fmt.Sprintf(`%s +\| .*"revision":%d,"compared"`, name, revision), c.Output(t)[before:])
		}, time.Minute, 100*time.Millisecond)
	}
	alarms, err := client.AlarmList(bounded(t))
	require.NoError(t, err)
	require.Empty(t, alarms.Alarms)
}
