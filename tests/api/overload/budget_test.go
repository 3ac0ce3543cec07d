package overload

import (
	"encoding/json"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// refusesWhatCanNeverFit reads the list six times in one response, which is more than three quarters of the limit.
func refusesWhatCanNeverFit(t *testing.T, client *clientv3.Client) {
	lists := make([]clientv3.Op, 6)
	for i := range lists {
		lists[i] = clientv3.OpGet("list/", clientv3.WithPrefix())
	}
	_, err := client.Txn(bounded(t)).Then(lists...).Commit()
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
	require.ErrorContains(t, err, "does not fit into the server's memory limit")
}

// statusShowsTheBudgets checks that each node reports the history that it keeps, and that all services report a budget.
func statusShowsTheBudgets(t *testing.T, endpoint string) {
	out, err := exec.CommandContext(bounded(t), framework.Program(t, "holdfast"), "status", "-w", "json", "--endpoints", endpoint).Output()
	require.NoError(t, err)
	var overview struct {
		Processes []struct {
			Name, Role string
			Memory     struct {
				Budget int64            `json:"budget_bytes"`
				Held   map[string]int64 `json:"held_bytes"`
			}
		}
	}
	require.NoError(t, json.Unmarshal(out, &overview))
	require.NotEmpty(t, overview.Processes)
	for _, p := range overview.Processes {
		if p.Role != "nats" {
			require.EqualValues(t, memoryLimit/2, p.Memory.Budget, p.Name)
		}
		if p.Role == "leader" {
			require.Positive(t, p.Memory.Held["feed_history"], p.Name)
		}
	}
	require.InDelta(t, memoryLimit/2, metric(t, endpoint, "holdfast_memory_budget_bytes"), 0)
	require.Zero(t, metric(t, endpoint, `holdfast_memory_held_bytes{holder="watch_catch_up"}`))
}
