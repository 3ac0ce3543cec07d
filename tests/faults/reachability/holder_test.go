package reachability

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

const (
	// leaseTimeout limits the wait for several renewals, or for leases to move.
	leaseTimeout = 30 * time.Second
	// problem begins the health problem and the log line of an unreachable instance.
	problem = "proxies cannot reach this lease-service"
)

func (r *rig) owned(name string) int {
	return int(harness.Metric(r.t, r.Cluster, name, "holdfast_lease_owned"))
}

func (r *rig) epoch(name string) int {
	return int(harness.Metric(r.t, r.Cluster, name, "holdfast_lease_epoch"))
}

// awaitWithdrawn waits until an instance owns no leases and has reported why, once.
func (r *rig) awaitWithdrawn(name, through string) {
	r.t.Helper()
	require.EventuallyWithT(r.t, func(ct *assert.CollectT) {
		require.Zero(ct, r.owned(name))
		out, _ := harness.Holdfast(r.t, "status", "--endpoints", r.ClientURL(through))
		require.Regexp(ct, `(?m)^`+name+` .*lease-service[ :].*`+problem, out)
	}, leaseTimeout, poll)
	require.Equal(r.t, 1, strings.Count(r.Output(r.t), problem))
}

// leases are kept alive by clientv3, which renews after a third of the TTL.
type leases struct {
	t       *testing.T
	clients map[clientv3.LeaseID]*clientv3.Client

	mu       sync.Mutex
	renewals map[clientv3.LeaseID]int
	ended    []clientv3.LeaseID
}

// keep grants 24 leases with the given TTLs in turn, and renews them through the named processes.
func (r *rig) keep(ttls []int64, through ...string) *leases {
	l := &leases{t: r.t, clients: map[clientv3.LeaseID]*clientv3.Client{}, renewals: map[clientv3.LeaseID]int{}}
	var granting sync.WaitGroup
	for _, name := range through {
		client := r.ClientAt(r.t, r.ClientURL(name))
		for i := range 24 / len(through) {
			granting.Go(func() { assert.NoError(r.t, l.grant(client, ttls[i%len(ttls)])) })
		}
	}
	granting.Wait()
	l.survive(1)
	return l
}

func (l *leases) grant(client *clientv3.Client, ttl int64) error {
	granted, err := harness.GrantAnywhere(l.t.Context(), client, ttl)
	if err != nil {
		return err
	}
	responses, err := client.KeepAlive(l.t.Context(), granted.ID)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clients[granted.ID] = client
	go l.count(granted.ID, responses)
	return err
}

func (l *leases) count(id clientv3.LeaseID, responses <-chan *clientv3.LeaseKeepAliveResponse) {
	for range responses {
		l.mu.Lock()
		l.renewals[id]++
		l.mu.Unlock()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = append(l.ended, id)
}

// survive waits for n more renewals of every lease. Four take longer than its TTL.
func (l *leases) survive(n int) {
	l.t.Helper()
	l.mu.Lock()
	clear(l.renewals)
	l.mu.Unlock()
	var ended []clientv3.LeaseID
	require.Eventually(l.t, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		ended = l.ended
		for id := range l.clients {
			if l.renewals[id] < n {
				return len(ended) > 0
			}
		}
		return true
	}, leaseTimeout, poll)
	require.Empty(l.t, ended, "clients lost these leases")
}

// revoke queries and revokes every lease. A revoke that misses the owner would take 4 s or more.
func (l *leases) revoke() {
	l.t.Helper()
	for id, client := range l.clients {
		ctx, cancel := context.WithTimeout(l.t.Context(), 3500*time.Millisecond)
		remaining, err := client.TimeToLive(ctx, id)
		require.NoError(l.t, err)
		require.GreaterOrEqual(l.t, remaining.TTL, int64(0), "lease %x has expired", id)
		_, err = client.Revoke(ctx, id)
		require.NoError(l.t, err)
		cancel()
	}
}

// abandon grants leases that are never renewed. The result waits for their expiry, within the bound
// for leases that change owner.
func (r *rig) abandon(through string) (expired func()) {
	const ttl = 4
	client := r.ClientAt(r.t, r.ClientURL(through))
	for i := range 12 {
		granted, err := harness.GrantAnywhere(r.t.Context(), client, ttl)
		require.NoError(r.t, err)
		_, err = client.Put(r.t.Context(), fmt.Sprint("abandoned/", i), "", clientv3.WithLease(granted.ID))
		require.NoError(r.t, err)
	}
	bound := time.Now().Add((2*ttl + 5) * time.Second)
	return func() {
		require.EventuallyWithT(r.t, func(ct *assert.CollectT) {
			left, err := client.Get(r.t.Context(), "abandoned/", clientv3.WithPrefix())
			require.NoError(ct, err)
			require.Zero(ct, left.Count)
		}, max(time.Until(bound), time.Second), poll)
	}
}
