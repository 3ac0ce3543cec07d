package overload

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestConcurrentWritersDoNotExceedTheLeaseLimit(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := withLimit(t, framework.Standalone(t, framework.Options{}), "32MiB", "s1")
		client := c.ClientAt(t, c.Endpoints()[0])
		// fill adds keys to a lease until that is refused.
		fill := func(lease clientv3.LeaseID, writer int) {
			for round := 0; ; round++ {
				puts := make([]clientv3.Op, 50)
				for n := range puts {
					key := fmt.Sprintf("%016x/%03d/%03d/%0200d", lease, writer, round, n)
					puts[n] = clientv3.OpPut(key, "", clientv3.WithLease(lease))
				}
				if _, err := client.Txn(t.Context()).Then(clientv3.OpTxn(nil, puts, nil)).Commit(); err != nil {
					assert.ErrorContains(t, err, "use another lease")
					return
				}
			}
		}
		capacity := func(writers int) int64 {
			lease, err := client.Grant(t.Context(), 3600)
			require.NoError(t, err)
			var group sync.WaitGroup
			for writer := range writers {
				group.Go(func() { fill(lease.ID, writer) })
			}
			group.Wait()
			fill(lease.ID, writers) // neither applied nor refused writes may still count as pending
			prefix := fmt.Sprintf("%016x/", lease.ID)
			keys, err := client.Get(t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
			require.NoError(t, err)
			return keys.Count
		}
		alone := capacity(1)
		require.Greater(t, alone, int64(10_000))
		require.Equal(t, alone, capacity(100))
	})
}
