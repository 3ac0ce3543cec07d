package trace

import (
	"fmt"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const (
	leaseExpiry = "expire lease"
	leaseTTLS   = 3
)

// lease grants a lease with keys from "traced/000" on.
func (r *rig) lease(t *testing.T, keys int) clientv3.LeaseID {
	t.Helper()
	granted, err := r.client.Grant(bounded(t), leaseTTLS)
	require.NoError(t, err)
	var puts []clientv3.Op
	for i := range keys {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s/%03d", key, i), "secret", clientv3.WithLease(granted.ID)))
	}
	_, err = r.client.Txn(bounded(t)).Then(puts...).Commit()
	require.NoError(t, err)
	return granted.ID
}

// expiries waits until no lease is left, and returns their spans.
func (r *rig) expiries(t *testing.T) []span {
	t.Helper()
	require.Eventually(t, func() bool {
		left, err := r.client.Leases(t.Context())
		return err == nil && len(left.Leases) == 0
	}, timeout, time.Second)
	return named(r.collector.all(), leaseExpiry)
}

func TestAnExpiryIsFoundByItsLeaseAndItsKeys(t *testing.T) {
	eachShape(t, []string{rarely}, func(t *testing.T, r *rig) {
		neglected := r.lease(t, 0)
		renewed := r.lease(t, 101)
		for range 4 {
			time.Sleep(time.Second)
			_, err := r.client.KeepAliveOnce(bounded(t), renewed)
			require.NoError(t, err)
		}
		spans := r.expiries(t)
		expiry := only(t, search(spans, "holdfast.key", key+"/099"))
		trace := r.collector.of(expiry.trace)
		t.Logf("\n%s%v", show(trace), expiry.attributes)
		require.Equal(t, "lease-service", expiry.part())
		has(t, only(t, named(trace, "expire leases")), ".kept", "expired")
		has(t, expiry, ".lease.hex", fmt.Sprintf("%016x", renewed), ".lease.ttl_s", leaseTTLS, ".lease.keys", 101,
			".lease.last_renewal", "keepalive", ".outcome", "expired", ".revision", 4)
		sinceMs, err := strconv.Atoi(expiry.get("holdfast.lease.since_renewal_ms"))
		require.NoError(t, err)
		require.InDelta(t, 1000*leaseTTLS+100, sinceMs, 100)
		require.Empty(t, search(spans, "holdfast.key", key+"/100"))
		has(t, only(t, search(spans, "holdfast.lease.id", fmt.Sprint(neglected))), ".lease.last_renewal", "grant")
		r.Stop(t)
		require.NotContains(t, r.collector.raw.String(), "secret")
	})
}

func TestANewOwnerDoesNotKnowTheLastRenewal(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := newRig(t, true, []string{rarely})
		r.lease(t, 1)
		r.Kill(t, "lease1", syscall.SIGKILL)
		r.Restart(t, "lease1")
		expiry := only(t, search(r.expiries(t), "holdfast.key", key+"/000"))
		has(t, expiry, ".lease.last_renewal", "unknown", ".lease.since_renewal_ms", "")
	})
}

func TestAMassExpiryMakesFewSpans(t *testing.T) {
	eachShape(t, []string{rarely}, func(t *testing.T, r *rig) {
		var group errgroup.Group
		for range 2000 {
			group.Go(func() error {
				_, err := r.client.Grant(t.Context(), leaseTTLS)
				return err
			})
		}
		require.NoError(t, group.Wait())
		require.GreaterOrEqual(t, len(r.expiries(t)), 100)
		require.Less(t, len(r.collector.all()), 500, "up to three instances have a limit each")
	})
}

// In the split system, only the proxies have the flag.
func TestTraceKeysCoversExpiriesEventsAndTransactions(t *testing.T) {
	t.Parallel()
	for setting, hidden := range map[string]string{"none": key, "prefix": key + "/0"} {
		t.Run(setting, func(t *testing.T) {
			eachShape(t, []string{"--trace-keys=" + setting}, func(t *testing.T, r *rig) {
				w := r.watch(t, 0)
				r.fill(t, 1, 500_000)
				w.read(t, 1, time.Second)
				r.lease(t, 2)
				require.Len(t, r.expiries(t), 1)
				spans := r.collector.all()
				for _, name := range []string{leaseExpiry, lateDelivery, "etcdserverpb.KV/Txn"} {
					require.Len(t, named(spans, name), 1, name)
					require.Equal(t, setting == "prefix", len(search(named(spans, name), "holdfast.key", key+"/")) == 1, name)
				}
				r.Stop(t)
				require.NotContains(t, r.collector.raw.String(), hidden)
			})
		})
	}
}
