package replica

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// voted is a cluster with one replica, whose links can be cut.
type voted struct {
	*framework.Cluster
	network *relay.Network
	voters  []string
	replica string
	// url is where the replica's clients connect.
	url string
}

// eachShape runs a test once the replica keeps up. No client has read from it.
func eachShape(t *testing.T, test func(*testing.T, voted)) {
	t.Helper()
	for _, shape := range []string{"standalone", "split"} {
		sim.Run(t, shape, func(t *testing.T) {
			options, network := harness.Relayed(t)
			c := voted{network: network, voters: []string{"s1"}, replica: "s2"}
			if shape == "split" {
				options.Extra, options.Without = map[string][]string{"n1": {auto}, "n2": {auto}, "n3": {auto}}, []string{"hub2", "lease2", "proxy2"}
				c.Cluster, c.voters, c.replica = framework.Split(t, options), []string{"n1", "n2", "n3"}, "n4"
				addReplica(t, c.Cluster, c.replica)
				c.url = c.Endpoints()[0]
			} else {
				options.Args = []string{auto}
				c.Cluster = framework.Standalone(t, options)
				addReplica(t, c.Cluster, c.replica)
				c.url = c.ClientURL(c.replica)
			}
			t.Cleanup(c.network.Heal)
			require.Eventually(t, func() bool { return strings.Contains(c.Output(t), `"keeps_up_with_leader":true`) }, timeout, poll)
			test(t, c)
		})
	}
}

// starve stops the voters' messages to the replica, which still reaches them.
func (c voted) starve() {
	for _, voter := range c.voters {
		c.network.Inject(relay.Fault{From: voter, To: c.replica, Mode: relay.Held})
	}
}

func snapshot(t *testing.T, client *clientv3.Client) string {
	t.Helper()
	stream, err := client.Snapshot(bounded(t))
	require.NoError(t, err)
	defer stream.Close()
	data, err := io.ReadAll(stream)
	require.NoError(t, err)
	return string(data)
}

// The replica lags when the voters die, and one connection has seen a revision that it lacks.
func TestReplicaOutlivesTheVoters(t *testing.T) {
	t.Parallel()
	eachShape(t, func(t *testing.T, c voted) {
		ahead := c.ClientAt(t, c.url)
		_, err := ahead.Put(bounded(t), "k", "replicated")
		require.NoError(t, err)
		harness.AwaitMetrics(t, c.Cluster, c.replica, "etcd_debugging_mvcc_current_revision 2")
		c.starve()
		_, err = ahead.Put(bounded(t), "k", "later")
		require.NoError(t, err)
		for _, voter := range c.voters {
			c.Kill(t, voter, syscall.SIGKILL)
		}

		client := c.ClientAt(t, c.url)
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			_, err := pb.NewKVClient(c.Conn(t, c.url)).Put(clientv3.WithRequireLeader(bounded(t)), &pb.PutRequest{Key: []byte("k")})
			require.ErrorIs(collect, err, rpctypes.ErrGRPCNoLeader)
		}, timeout, poll)

		var waiting sync.WaitGroup
		defer waiting.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 5 {
			waiting.Go(func() {
				for clock.Pause(ctx, time.Millisecond) == nil {
					attempt, cancel := context.WithTimeout(ctx, 5*poll)
					_, err := ahead.Get(attempt, "k", clientv3.WithSerializable(), clientv3.WithPrefix())
					cancel()
					assert.Error(t, err, "a connection must not go back in revision")
				}
			})
		}
		for range 20 {
			got, err := client.Get(bounded(t), "k", clientv3.WithSerializable(), clientv3.WithPrefix())
			require.NoError(t, err)
			require.Equal(t, "replicated", string(got.Kvs[0].Value))
		}
		require.Positive(t, strings.Count(snapshot(t, ahead), "replicated"), "whatever its connection has seen")
		require.True(t, (<-client.Watch(bounded(t), "k", clientv3.WithCreatedNotify())).Created)
	})
}

// The voter that a proxy prefers returns with old data, after the others have died.
func TestTheNewestCopyAnswersWithoutAQuorum(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := voted{replica: "n4", Cluster: framework.Split(t, framework.Options{
			Extra: map[string][]string{"n1": {auto}, "n2": {auto}, "n3": {auto}}, Without: []string{"hub2", "lease2", "proxy2"},
		})}
		addReplica(t, c.Cluster, c.replica)
		c.Kill(t, "n1", syscall.SIGKILL)
		writer := c.ClientAt(t, c.Endpoints()[0])
		require.Eventually(t, func() bool { _, err := writer.Put(bounded(t), "k", "the-latest-value"); return err == nil }, timeout, poll)
		harness.AwaitMetrics(t, c.Cluster, c.replica, "etcd_debugging_mvcc_current_revision [2-9]")
		c.Kill(t, "n2", syscall.SIGKILL)
		c.Kill(t, "n3", syscall.SIGKILL)
		c.Launch(t, "n1")
		require.Eventually(t, func() bool {
			status, err := writer.Status(bounded(t), c.Endpoints()[0])
			return err == nil && status.Leader == 0 && !strings.Contains(fmt.Sprint(status.Errors), `"n1"`)
		}, timeout, poll)
		require.Positive(t, strings.Count(snapshot(t, c.ClientAt(t, c.Endpoints()[0])), "the-latest-value"))
	})
}

// A new role does not change the revision, so only a read index shows that the replica lacks it.
func TestSnapshotHasAllThatWasAcknowledged(t *testing.T) {
	t.Parallel()
	eachShape(t, func(t *testing.T, c voted) {
		client := c.ClientAt(t, c.url)
		c.starve()
		_, err := client.RoleAdd(bounded(t), "the-latest-role")
		require.NoError(t, err)
		require.Positive(t, strings.Count(snapshot(t, client), "the-latest-role")) // Contains would print the database
	})
}
