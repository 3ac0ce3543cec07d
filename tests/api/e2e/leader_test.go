package e2e

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// Once a leader transfer is acknowledged, the client immediately sees the new leader.
func TestLeaderMoves(t *testing.T) {
	t.Parallel()
	for _, runtime := range []framework.Runtime{
		{Name: "etcd", Oracle: true, Start: etcdCluster},
		{Name: "standalone-cluster", Start: framework.StandaloneCluster},
		{Name: "split", Start: framework.Split},
	} {
		if *runtimeFlag != "" && *runtimeFlag != runtime.Name {
			continue
		}
		sim.RunIf(t, !runtime.Oracle, runtime.Name, func(t *testing.T) {
			c := runtime.Start(t, framework.Options{})
			list, err := c.Client(t).MemberList(bounded(t))
			require.NoError(t, err)
			at := map[uint64]pb.MaintenanceClient{}
			for _, m := range list.Members {
				at[m.ID] = pb.NewMaintenanceClient(c.Conn(t, m.ClientURLs[0]))
			}
			for range 5 {
				for _, m := range list.Members {
					from := moveLeader(t, at, m.ID)
					state, err := at[from].Status(bounded(t), &pb.StatusRequest{})
					require.NoError(t, err)
					require.Equal(t, m.ID, state.Leader)
				}
			}
		})
	}
}

// moveLeader has a member lead, and gives who led before. Raft gives up after one election timeout, which a busy machine may take. Who leads may
// also change before it is asked: that is no attempt, for as long as a case may take.
func moveLeader(t *testing.T, at map[uint64]pb.MaintenanceClient, to uint64) uint64 {
	t.Helper()
	var err error
	began := time.Now()
	for attempts := 0; attempts < 5; {
		var from uint64
		require.Eventually(t, func() bool {
			state, err := at[to].Status(bounded(t), &pb.StatusRequest{})
			if err == nil {
				from = state.Leader
			}
			return from != 0
		}, timeout, 10*time.Millisecond, "nobody leads")
		if _, err = at[from].MoveLeader(bounded(t), &pb.MoveLeaderRequest{TargetID: to}); err == nil {
			return from
		}
		if !errors.Is(rpctypes.Error(err), rpctypes.ErrNotLeader) || time.Since(began) > timeout {
			attempts++
		}
	}
	require.NoError(t, err, "in five attempts")
	return 0
}
