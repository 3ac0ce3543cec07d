package compose

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// console checks that the console is reachable through the balancer, and that it attributes the load to the
// client behind the balancer.
func (e *engine) console(t *testing.T) {
	t.Helper()
	balancer := e.ip(t, e.containers(t, "haproxy")[0])
	require.NotEmpty(t, balancer)
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		_, body := framework.Get(t, "http://"+e.address("HOLDFAST_CONSOLE_PORT")+"/api/load")
		var load struct {
			Clients []struct{ Client struct{ Address string } }
		}
		require.NoError(ct, json.Unmarshal([]byte(body), &load), body)
		require.NotEmpty(ct, load.Clients)
		for _, c := range load.Clients {
			require.NotEqual(ct, balancer, c.Client.Address)
		}
	}, time.Minute, 200*time.Millisecond)
}
