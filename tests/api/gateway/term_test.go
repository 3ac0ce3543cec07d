package gateway_test

import (
	"net/http"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var raftTerm = regexp.MustCompile(`"raft_term": ?"(\d+)"`)

// Patroni abandons an endpoint that reports a lower term than it has seen. The calls are Patroni's.
func TestTheTermNeverFallsAcrossProxies(t *testing.T) {
	cluster := framework.Split(t, framework.Options{})
	c := newClient(t, cluster)
	c.post("/v3/lease/grant", `{"ID":9,"TTL":600}`)
	calls := [][2]string{{"/v3/kv/put", `{"key":"YQ=="}`}, {"/v3/kv/range", `{"key":"YQ=="}`}, {"/v3/lease/keepalive", `{"ID":9}`}}
	highest := 0
	for round := range 12 {
		before := highest
		moveLeader(t, cluster)
		for i := range 6 {
			c.base = cluster.Endpoints()[(round+i)%len(cluster.Endpoints())]
			call := calls[i%len(calls)]
			code, data := c.send(http.MethodPost, call[0], call[1])
			require.Equal(t, http.StatusOK, code, string(data))
			match := raftTerm.FindSubmatch(data)
			require.NotNil(t, match, string(data))
			term, err := strconv.Atoi(string(match[1]))
			require.NoError(t, err)
			require.GreaterOrEqual(t, term, highest, "%s at %s", call[0], c.base)
			highest = term
		}
		require.Greater(t, highest, before)
	}
}

func moveLeader(t *testing.T, cluster *framework.Cluster) {
	t.Helper()
	var leader pb.MaintenanceClient
	var follower uint64
	for _, name := range []string{"n1", "n2", "n3"} {
		member := pb.NewMaintenanceClient(cluster.Conn(t, cluster.AdminURL(name)))
		status, err := member.Status(t.Context(), &pb.StatusRequest{})
		require.NoError(t, err)
		if id := status.GetHeader().GetMemberId(); id == status.GetLeader() {
			leader = member
		} else {
			follower = id
		}
	}
	require.NotNil(t, leader)
	_, err := leader.MoveLeader(t.Context(), &pb.MoveLeaderRequest{TargetID: follower})
	require.NoError(t, err)
}
