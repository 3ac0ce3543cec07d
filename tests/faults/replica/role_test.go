package replica

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// awaitStatus waits until `holdfast status` at the endpoint prints the pattern, and none of absent.
func awaitStatus(t *testing.T, endpoint, pattern string, absent ...string) {
	t.Helper()
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		output, _ := harness.Holdfast(t, "status", "--endpoints", endpoint)
		assert.Regexp(collect, pattern, output)
		for _, text := range absent {
			assert.NotContains(collect, output, text)
		}
	}, timeout, 5*poll)
}

// awaitLeaseOwners waits until exactly the named members own leases.
func awaitLeaseOwners(t *testing.T, c *framework.Cluster, names ...string) {
	t.Helper()
	node := consensusv1.NewConsensusClient(framework.DialPeer(t, fmt.Sprint("127.0.0.1:", c.Ports["s1"].Peer)))
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		table, err := node.LeaseTable(bounded(t), &consensusv1.LeaseTableRequest{})
		require.NoError(collect, err)
		var owners []string
		for _, instance := range table.GetLeaseMembership().GetInstances() {
			owners = append(owners, instance.GetName())
		}
		assert.Equal(collect, names, owners)
	}, timeout, poll)
}

func TestReplicaOwnsNoLeasesUntilPromoted(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{Args: []string{auto, framework.SecretFlag(t)}})
		id := addReplica(t, c, "s2")
		awaitLeaseOwners(t, c, "s1")
		awaitStatus(t, c.ClientURL("s2"), `s2 +replica .* healthy`) // the row includes the lease-service

		client := c.ClientAt(t, c.ClientURL("s2"))
		lease, err := client.Grant(bounded(t), 600)
		require.NoError(t, err)
		_, err = client.KeepAliveOnce(bounded(t), lease.ID)
		require.NoError(t, err)

		harness.Promote(t, c.ClientAt(t, c.ClientURL("s1")), id)
		awaitLeaseOwners(t, c, "s1", "s2")
	})
}

func TestKilledReplicaIsListedAsOne(t *testing.T) {
	t.Parallel()
	sim.Run(t, "automatic", func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{Args: []string{auto}})
		addReplica(t, c, "s2")
		c.Kill(t, "s2", syscall.SIGKILL)
		c.Kill(t, "s1", syscall.SIGKILL)
		c.Start(t, "s1")
		awaitStatus(t, c.ClientURL("s1"), `s2 +replica .* down`)
	})
	sim.Run(t, "added by an operator", func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{})
		client := c.ClientAt(t, c.ClientURL("s1"))
		for _, name := range []string{"s2", "s3"} { // a second voter, and the replica
			added := harness.AddLearner(t, c, client, name)
			c.Join(t, name, added.Members, fmt.Sprint("--replica=", name == "s3"))
			if name == "s2" {
				harness.Promote(t, client, added.Member.ID)
			}
		}
		c.Kill(t, "s3", syscall.SIGKILL)
		c.Kill(t, "s2", syscall.SIGKILL)
		c.Start(t, "s2")
		awaitStatus(t, c.ClientURL("s2"), `s3 +replica .* down`)
	})
}
