package overload

import (
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// Each client writes if the prefix is unchanged, and otherwise asks for a list that cannot fit.
func TestOnlyTheBranchThatATransactionTakesMustFit(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		debug.SetMemoryLimit(math.MaxInt64) // that of the whole world
		const keys, clients = 20, 8
		c := withLimit(t, framework.Standalone(t, framework.Options{}), "32MiB", "s1")
		client := c.ClientAt(t, c.Endpoints()[0])
		putItems(t, client, keys, 500_000)
		unchanged := clientv3.Compare(clientv3.Version("item/"), "=", 1).WithPrefix()
		put := clientv3.OpPut(string(item(0)), "new")
		list := clientv3.OpGet("item/", clientv3.WithPrefix())

		var served atomic.Int64
		var group sync.WaitGroup
		for range clients {
			group.Go(func() {
				response, err := client.Txn(bounded(t)).If(unchanged).Then(put).Else(list).Commit()
				if err != nil {
					assert.ErrorContains(t, err, "does not fit into the server's memory limit")
					return
				}
				assert.True(t, response.Succeeded)
				served.Add(1)
			})
		}
		group.Wait()
		require.EqualValues(t, 1, served.Load())
		require.Zero(t, held(t, c.Endpoints()[0], "scan_memory"))
	})
}
