package compose

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	shortTTL = 10
	// moveTimeout is what remains of such a lease when clientv3 is about to renew it.
	moveTimeout = 6 * time.Second
)

// freeze stops the container's processes. Its kernel still acknowledges data and TCP keepalives.
func (e *engine) freeze(t *testing.T, _, container string) (heal func()) {
	t.Helper()
	e.must(t, "docker", "pause", container)
	return func() { e.must(t, "docker", "unpause", container) }
}

// streamsLeaveASilentProxy checks that the balancer ends the watches and keepalives of a proxy that is frozen or
// disconnected, in time for a short lease. There are enough clients for every proxy to get both.
func (e *engine) streamsLeaveASilentProxy(t *testing.T, dial func() *clientv3.Client, fault func(t *testing.T, service, container string) (heal func())) {
	t.Helper()
	const clients = 6
	key := fmt.Sprint("silent/", time.Now().UnixNano()) // a proxy that resumes may still forward an earlier put
	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	proxies := e.containers(t, "proxy")
	e.inRotation(ctx, t, len(proxies))
	var (
		all      []*clientv3.Client
		watches  []clientv3.WatchChan
		renewals []<-chan *clientv3.LeaseKeepAliveResponse
	)
	for range clients {
		client := dial()
		watch := client.Watch(ctx, key, clientv3.WithCreatedNotify())
		require.True(t, (<-watch).Created)
		all, watches = append(all, client), append(watches, watch)
	}
	for _, client := range all {
		lease, err := client.Grant(ctx, shortTTL)
		require.NoError(t, err)
		renewed, err := client.KeepAlive(ctx, lease.ID)
		require.NoError(t, err)
		require.NotNil(t, <-renewed)
		renewals = append(renewals, renewed)
	}
	busy := map[string]int{}
	for _, s := range e.servers(ctx, t) {
		if s.current > 0 {
			busy[s.backend]++
		}
	}
	require.Contains(t, slices.Collect(maps.Values(busy)), len(proxies), "every proxy has streams")

	heal := fault(t, "proxy", proxies[0])
	begun, late := time.Now(), time.After(moveTimeout)
	for _, renewed := range renewals {
		for len(renewed) > 0 {
			<-renewed
		}
	}
	for _, client := range all { // the first put that reaches another proxy is enough
		go func() { _, _ = client.Put(ctx, key, "v") }()
	}
	for i := range all {
		select {
		case response := <-watches[i]:
			require.NotEmpty(t, response.Events, "watch %d has ended: %v", i, response.Err())
		case <-late:
			require.Failf(t, "a watch stands still", "client %d", i)
		}
	}
	moved := time.Since(begun)
	for i := range all {
		select {
		case response := <-renewals[i]:
			require.NotNil(t, response, "lease %d has expired", i)
		case <-late:
			require.Failf(t, "a lease is not renewed", "client %d", i)
		}
	}
	t.Logf("a proxy went silent: all watches went on within %v", moved.Round(10*time.Millisecond))
	heal()
	e.recovered(t, proxies[0])
}

// inRotation waits until each backend for healthy proxies has so many.
func (e *engine) inRotation(ctx context.Context, t *testing.T, proxies int) {
	t.Helper()
	for {
		up := map[string]int{}
		for _, s := range e.servers(ctx, t) {
			if strings.HasPrefix(s.backend, "proxies") && s.up && !s.starting {
				up[s.backend]++
			}
		}
		if counts := slices.Collect(maps.Values(up)); len(counts) > 0 && slices.Min(counts) >= proxies {
			return
		}
		require.NoError(t, ctx.Err(), "fewer than %d proxies are up: %v", proxies, up)
		time.Sleep(pollPause)
	}
}
