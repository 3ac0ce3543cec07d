package catchup

import (
	"crypto/rand"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const (
	thinBytesPerSecond = 1_000_000
	missedValues       = 200
	valueBytes         = 20_000
	missedBytes        = missedValues * valueBytes
)

// putRandom writes values that do not compress, at most one per interval.
func putRandom(t *testing.T, client *clientv3.Client, count int, interval time.Duration) {
	t.Helper()
	value := make([]byte, valueBytes)
	for range count {
		next := time.After(interval)
		_, _ = rand.Read(value) // it never fails
		_, err := client.Put(bounded(t), "unwatched/"+rand.Text(), string(value))
		require.NoError(t, err)
		<-next
	}
}

// idleWatch opens a watch on a key of its own. change writes that key, and await expects the event of each change.
func idleWatch(t *testing.T, watcher, writer *clientv3.Client) (change, await func()) {
	t.Helper()
	responses := watcher.Watch(bounded(t), "watched", clientv3.WithCreatedNotify())
	require.True(t, (<-responses).Created)
	var written, seen []int64
	change = func() {
		put, err := writer.Put(bounded(t), "watched", "")
		require.NoError(t, err)
		written = append(written, put.Header.Revision)
	}
	await = func() {
		for len(seen) < len(written) {
			response, open := <-responses
			require.NoError(t, response.Err())
			require.True(t, open, "the watch saw %v of %v", seen, written)
			for _, event := range response.Events {
				seen = append(seen, event.Kv.ModRevision)
			}
		}
		require.Equal(t, written, seen)
	}
	change()
	await()
	return change, await
}

// A member that returns over a thin link receives what it missed, and what is written meanwhile, only through Raft.
func TestThinLinkCarriesEachChangeOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		flags            []string
		replica, watched bool
	}{
		"log":                        {},
		"snapshot and an idle watch": {flags: shortLogs(), watched: true},
		"replica and an idle watch":  {flags: []string{"--auto-membership"}, replica: true, watched: true},
	} {
		sim.Run(t, name, func(t *testing.T) {
			options, network := harness.Relayed(t)
			options.Args = c.flags
			options.Args = append(options.Args, framework.SecretFlag(t))
			s := &system{Cluster: framework.StandaloneCluster(t, options), nodes: []string{"s1", "s2", "s3"}}
			away, writer := s.follower(t), s.ClientAt(t, s.endpoint(s.leader(t)))
			if c.replica {
				away = "s4"
				s.Reserve(t, away)
				s.StartNew(t, away, "--replica=true")
				s.nodes = append(s.nodes, away)
			}
			change, await := func() {}, func() {}
			if c.watched {
				change, await = idleWatch(t, s.ClientAt(t, s.ClientURL(away)), writer)
			}

			miss, bySnapshot := func() { putRandom(t, writer, missedValues, 0) }, c.watched && !c.replica
			if bySnapshot {
				s.strand(t, away, miss)
			} else {
				s.Kill(t, away, syscall.SIGKILL)
				miss()
			}
			change()
			_, err := writer.Grant(bounded(t), 600) // so that its lease-service is behind too
			require.NoError(t, err)
			network.Inject(relay.Fault{To: away, Mutual: true, BytesPerSecond: thinBytesPerSecond})
			before := network.Received(away)
			s.Launch(t, away)
			const meanwhile = missedValues / 4
			putRandom(t, writer, meanwhile, 80*time.Millisecond)
			change()
			await()
			last, err := writer.Get(bounded(t), "watched")
			require.NoError(t, err)
			s.agree(t, last.Header.Revision)

			received, written := network.Received(away)-before, int64(missedBytes+meanwhile*valueBytes)
			t.Logf("%s received %d bytes for %d written", away, received, written)
			require.Less(t, received, written*5/4)
			require.Equal(t, bySnapshot, s.installs(t, away) > 0, "whether it came by snapshot")
		})
	}
}

// Socket buffers hold more of the snapshot than this link carries within the timeouts of pings and stalls.
func TestSnapshotArrivesOverOneMegabit(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		options, network := harness.Relayed(t)
		options.Args = shortLogs()
		s := &system{Cluster: framework.StandaloneCluster(t, options), nodes: []string{"s1", "s2", "s3"}}
		away, writer := s.follower(t), s.ClientAt(t, s.endpoint(s.leader(t)))
		s.strand(t, away, func() { putRandom(t, writer, missedValues, 0) })
		network.Inject(relay.Fault{To: away, Mutual: true, BytesPerSecond: 125_000})
		s.Launch(t, away)
		require.Eventually(t, func() bool { return s.installs(t, away) > 0 }, 2*time.Minute, time.Second)
	})
}

// A hub that was cut off fetches only what its watches need, and a lease-service without NATS gets no key changes.
func TestServicesFetchOnlyWhatTheyNeed(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		options, network := harness.Relayed(t)
		options.Without = []string{"hub2", "lease2", "proxy2"}
		c := framework.Split(t, options)
		client := c.ClientAt(t, c.Endpoints()[0])
		change, await := idleWatch(t, client, client)

		network.Set(relay.Refused, relay.Link{From: "hub1", To: "nats"}, relay.Link{From: "lease1", To: "nats"})
		toNodes := []relay.Link{{From: "hub1", To: "n1"}, {From: "hub1", To: "n2"}, {From: "hub1", To: "n3"}}
		network.Set(relay.Refused, toNodes...)
		hub, lease := network.Received("hub1"), network.Received("lease1")
		putRandom(t, client, missedValues/2, 10*time.Millisecond)
		change()
		putRandom(t, client, missedValues/2, 10*time.Millisecond)
		network.Set(relay.Passed, toNodes...)
		change()
		await()

		hub, lease = network.Received("hub1")-hub, network.Received("lease1")-lease
		t.Logf("of %d bytes, the hub received %d and the lease-service %d", missedBytes, hub, lease)
		require.Less(t, max(hub, lease), int64(missedBytes/10))
	})
}
