package status

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/framework"
)

// makeLeader moves leadership to a standalone member, and returns its ID.
func makeLeader(t *testing.T, c *framework.Cluster, name string) uint64 {
	t.Helper()
	status, err := c.ClientAt(t, c.ClientURL(name)).Status(t.Context(), c.ClientURL(name))
	require.NoError(t, err)
	id := status.Header.MemberId
	require.EventuallyWithT(t, func(ct *assert.CollectT) { require.Contains(ct, moveLeader(t, c, id), nil) }, timeout, poll)
	return id
}

// moveLeader asks each member to hand over to the target, and returns their errors.
func moveLeader(t *testing.T, c *framework.Cluster, target uint64) (errs []error) {
	t.Helper()
	for _, endpoint := range c.Endpoints() {
		_, err := c.ClientAt(t, endpoint).MoveLeader(t.Context(), target)
		errs = append(errs, err)
	}
	return errs
}

func awaitMetrics(t *testing.T, url string, lines ...string) {
	t.Helper()
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		_, body := framework.Get(t, url+"/metrics")
		for _, line := range lines {
			require.Regexp(ct, "(?m)^"+line+"$", body)
		}
	}, timeout, poll)
}

func TestLeadershipFollowsPriority(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{
		Args:  []string{"--leader-priority=east=2,s2=1"},
		Extra: map[string][]string{"s3": {"--zone=east"}},
	})
	awaitMetrics(t, c.ClientURL("s3"), "etcd_server_is_leader 1")
	c.Kill(t, "s3", syscall.SIGTERM)
	c.Wait(t, "s3")
	awaitMetrics(t, c.ClientURL("s2"), "etcd_server_is_leader 1")
	c.Start(t, "s3")
	awaitMetrics(t, c.ClientURL("s3"), "etcd_server_is_leader 1")
}
