// Package replica tests read replicas and zones. The tests run in simulated time, unless they need a
// released build or the I/O counters of a process.
package replica

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/history"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast")...))
}

const (
	timeout = time.Minute
	poll    = 100 * time.Millisecond
	auto    = "--auto-membership"
)

var bounded = testctx.Factory(timeout)

// addReplica starts a replica with the voters' --initial-cluster, and returns its ID.
func addReplica(t *testing.T, c *framework.Cluster, name string, flags ...string) (id uint64) {
	t.Helper()
	c.Reserve(t, name)
	c.StartNew(t, name, append(flags, "--replica=true")...)
	list, err := c.Client(t).MemberList(bounded(t))
	require.NoError(t, err)
	for _, m := range list.Members {
		if m.Name == name && m.IsLearner {
			id = m.ID
		}
	}
	require.NotZero(t, id)
	return id
}

// awaitReadsAt waits until the member answers every kind of read.
func awaitReadsAt(t *testing.T, client *clientv3.Client, id uint64) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		for _, options := range [][]clientv3.OpOption{nil, {clientv3.WithSerializable()}, {clientv3.WithPrefix()}} {
			got, err := client.Get(bounded(t), "k", options...)
			require.NoError(c, err)
			require.Equal(c, id, got.Header.MemberId)
			txn, err := client.Txn(bounded(t)).Then(clientv3.OpGet("k", options...)).Commit()
			require.NoError(c, err)
			require.Equal(c, id, txn.Header.MemberId)
		}
	}, timeout, poll)
}

// checkHistory runs a random load and equal lists during the faults.
func checkHistory(t *testing.T, c *framework.Cluster, faults func()) {
	t.Helper()
	w := workload.New(1)
	client := func(name string) workload.Client {
		return workload.Client{Name: name, Client: c.ClientAt(t, c.Endpoints()[0])}
	}
	var load, watching sync.WaitGroup
	defer watching.Wait()
	defer load.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	loading, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	watcher, watch := client("watcher"), workload.Everything("watcher", true)
	watching.Go(func() { w.Watch(ctx, watcher, watch, time.Second) })
	for i := range 3 {
		random := client(fmt.Sprint("client", i))
		load.Go(func() { w.KV(loading, random, poll/2) })
	}
	load.Go(func() {
		for clock.Pause(loading, poll) == nil {
			var equal sync.WaitGroup
			for range 5 {
				equal.Go(func() { w.Do(loading, watcher, history.Request{Then: []history.Action{{Key: "k/", End: "k0"}}}) })
			}
			equal.Wait()
		}
	})
	faults()
	stopLoad()
	load.Wait()
	head, err := watcher.Get(bounded(t), "k")
	require.NoError(t, err)
	require.Eventually(t, func() bool { seen, _ := watch.Seen(); return seen >= head.Header.Revision }, timeout, poll)
	_, violations := history.Check(w.Record, timeout)
	require.Empty(t, violations)
}

func TestReplicaFails(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{Extra: map[string][]string{"n1": {auto}, "n2": {auto}, "n3": {auto}}, Without: []string{"hub2", "lease2"}})
		replica, client := addReplica(t, c, "n4"), c.ClientAt(t, c.Endpoints()[0])
		status := func(pattern string) { awaitStatus(t, c.Endpoints()[0], pattern, "--initial-cluster") }
		checkHistory(t, c, func() {
			for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
				awaitReadsAt(t, client, replica)
				c.Kill(t, "n4", signal)
				for answered := replica; answered == replica; { // clientv3 does not retry a Txn
					got, err := client.Txn(bounded(t)).Then(clientv3.OpGet("k")).Commit()
					require.NoError(t, err)
					answered = got.Header.MemberId
				}
				if signal == syscall.SIGSTOP {
					c.Kill(t, "n4", syscall.SIGCONT)
				}
			}
			status(`n4 +replica .* down`)
			c.Start(t, "n4")
			status(`n4 +replica .* healthy`)
			c.Kill(t, "n1", syscall.SIGKILL)
			c.Kill(t, "n2", syscall.SIGKILL)
			status(`does not keep up with the leader`)
			c.StartAll(t, "n1", "n2")
			awaitReadsAt(t, client, replica)
		})
	})
}

func TestStandaloneReplicas(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{Args: []string{auto}})
		for _, name := range []string{"s2", "s3"} { // more than --max-learners
			id := addReplica(t, c, name)
			client := c.ClientAt(t, c.ClientURL(name))
			_, err := client.Put(bounded(t), "k", name)
			require.NoError(t, err)
			awaitReadsAt(t, client, id)
			code, body := c.Get(t, c.ClientURL(name)+"/readyz")
			require.Equal(t, http.StatusOK, code, body)
		}
		c.Kill(t, "s1", syscall.SIGKILL)
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			assert.Regexp(collect, `s3 +\| .*"keeps_up_with_leader":false`, c.Output(t))
		}, timeout, poll)
		stale, err := c.ClientAt(t, c.ClientURL("s3")).Txn(bounded(t)).Then(clientv3.OpGet("k", clientv3.WithSerializable())).Commit()
		require.NoError(t, err, "a serializable read needs no voter")
		require.Len(t, stale.Responses[0].GetResponseRange().Kvs, 1)

		c.Kill(t, "s2", syscall.SIGKILL)
		c.Kill(t, "s3", syscall.SIGKILL)
		c.Start(t, "s1")
		_, err = c.ClientAt(t, c.ClientURL("s1")).Put(bounded(t), "k", "the only voter is a quorum")
		require.NoError(t, err)
	})
}

func TestZones(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		near, far := []string{"--zone=a"}, []string{"--zone=b"}
		c := framework.Split(t, framework.Options{Without: []string{"lease2"}, Extra: map[string][]string{
			"proxy1": near, "n1": near, "hub1": near, "lease1": near, "proxy2": far, "n2": far, "n3": far, "hub2": far,
		}})
		reader, writer := c.ClientAt(t, c.ClientURL("proxy1")), c.ClientAt(t, c.ClientURL("proxy2"))
		value := strings.Repeat("v", 600_000) // a list of two comes in parts
		put := func(key string) bool {
			_, err := writer.Put(bounded(t), key, value)
			return err == nil
		}
		require.Eventually(t, func() bool { return put("k1") && put("k2") }, timeout, poll)
		events := reader.Watch(t.Context(), "k1", clientv3.WithCreatedNotify())
		require.True(t, (<-events).Created)
		crossed := func() float64 { return harness.Metric(t, c, "proxy1", "holdfast_proxy_cross_zone_bytes_total") }
		// expect waits until one event and one list make that many values cross zones.
		expect := func(values int) {
			t.Helper()
			require.EventuallyWithT(t, func(collect *assert.CollectT) {
				before := crossed()
				require.True(collect, put("k1"))
				require.NotEmpty(collect, (<-events).Events)
				_, err := reader.Get(bounded(t), "k", clientv3.WithPrefix())
				require.NoError(collect, err)
				require.Equal(collect, values, int(crossed()-before)/len(value))
			}, timeout, 5*poll)
		}
		expect(0)
		c.Kill(t, "hub1", syscall.SIGKILL)
		expect(1)
		c.Kill(t, "n1", syscall.SIGKILL)
		expect(3)
		c.StartAll(t, "n1", "hub1")
		expect(0)
	})
}
