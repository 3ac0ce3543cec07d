package app_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/app"
)

const (
	// within bounds what these tests wait for.
	within = 20 * time.Second
	// drainDelay is how long a proxy that ends can still be asked.
	drainDelay = 5 * time.Second
)

// probe asks the client port over HTTP.
func (r *rig) probe(path string) (int, string) {
	r.t.Helper()
	request, err := http.NewRequestWithContext(r.t.Context(), http.MethodGet, "http://"+r.proxy.Addresses()[0].String()+path, http.NoBody)
	require.NoError(r.t, err)
	response, err := newTransport().RoundTrip(request)
	require.NoError(r.t, err)
	defer func() { require.NoError(r.t, response.Body.Close()) }()
	body, err := io.ReadAll(response.Body)
	require.NoError(r.t, err)
	return response.StatusCode, string(body)
}

// beside makes the proxy part of the process of the newest node.
func (r *rig) beside() {
	r.config = app.NewConfig()
	members := r.world.topology.GetMembers()
	r.config.Own = strings.TrimPrefix(members[len(members)-1].GetPeerUrls()[0], "http://")
}

// reportStatus makes a node answer Status so.
func (n *node) reportStatus(state *pb.StatusResponse, alarms ...pb.AlarmType) {
	n.mu.Lock()
	n.alarms = nil
	for _, alarm := range alarms {
		n.alarms = append(n.alarms, int32(alarm))
	}
	n.mu.Unlock()
	n.on(func(call *consensusv1.Call) (*consensusv1.Answer, bool) {
		return ok(state, 1), call.GetMethod() == consensusv1.Method_METHOD_STATUS
	})
}

// addLearner makes a node that serves no reads.
func (r *rig) addLearner() {
	r.addNodes(1)
	r.world.update(func(t *consensusv1.Topology) { t.Members[len(t.Members)-1].Learner = true })
	r.nodes[len(r.nodes)-1].on(func(call *consensusv1.Call) (*consensusv1.Answer, bool) {
		if call.GetMethod() == consensusv1.Method_METHOD_STATUS {
			return ok(&pb.StatusResponse{IsLearner: true}, 1), true
		}
		return &consensusv1.Answer{Code: uint32(codes.FailedPrecondition), Message: "etcdserver: not leader", NotProposed: true, Leader: 1}, true
	})
}

// A learner is alive and not ready.
func TestChecksOfALearner(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(1)
		r.addLearner()
		r.beside()
		r.ready()
		code, body := r.probe("/livez?verbose")
		require.Equal(t, http.StatusOK, code)
		require.Equal(t, "[+]serializable_read ok\nok\n", body)
		code, body = r.probe("/readyz")
		require.Equal(t, http.StatusServiceUnavailable, code)
		require.Equal(t, "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[-]non_learner failed: not supported for learner\n\n", body)
		code, _ = r.probe("/readyz?exclude=non_learner")
		require.Equal(t, http.StatusOK, code)
		_, body = r.probe("/metrics")
		require.Contains(t, body, `etcd_server_healthcheck{name="non_learner",type="readyz"} 0`)
		require.Contains(t, body, `etcd_server_healthchecks_total{name="linearizable_read",status="success",type="readyz"} 2`)
	})
}

// A proxy without a node is as ready as what it reaches: a learner is none of its business, a corrupt member is, and so is its own end.
func TestChecksWithoutANode(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.config = app.NewConfig()
		r.config.DrainDelay = drainDelay
		r.addLearner()
		r.addNodes(1)
		r.world.update(func(t *consensusv1.Topology) { t.Leader = 2 })
		r.nodes[1].reportStatus(&pb.StatusResponse{})
		r.ready()
		code, body := r.probe("/readyz")
		require.Equal(t, http.StatusOK, code, body)
		require.Equal(t, "ok\n", body)

		r.nodes[1].reportStatus(&pb.StatusResponse{Errors: []string{"memberID:5 alarm:CORRUPT"}}, pb.AlarmType_CORRUPT)
		code, body = r.probe("/readyz/data_corruption")
		require.Equal(t, http.StatusServiceUnavailable, code)
		require.Equal(t, "[-]data_corruption failed: alarm activated: CORRUPT\n\n", body)

		r.stop()
		require.Eventually(t, func() bool {
			_, body = r.probe("/readyz?exclude=data_corruption")
			return strings.Contains(body, "[-]shutdown failed: process is shutting down\n")
		}, within, time.Millisecond)
		code, _ = r.probe("/livez")
		require.Equal(t, http.StatusOK, code)
	})
}

// As in etcd, alarms come first and are the member's own: they count without a leader too.
func TestAlarmsWithoutALeader(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(1)
		r.ready()
		r.world.update(func(t *consensusv1.Topology) { t.Leader, t.Term = 0, 3 })
		require.Eventually(t, func() bool {
			_, body := r.probe("/health")
			return strings.Contains(body, "RAFT NO LEADER")
		}, within, time.Millisecond)
		r.nodes[0].reportStatus(&pb.StatusResponse{
			Errors: []string{"etcdserver: no leader", "memberID:5  alarm:NOSPACE", "memberID:5  alarm:CORRUPT"},
		}, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT)
		for path, want := range map[string]string{
			"/health?serializable=true": "ALARM NOSPACE",
			"/health":                   "ALARM NOSPACE",
			"/health?serializable=true&exclude=NOSPACE":                 "ALARM CORRUPT",
			"/health?exclude=NOSPACE&exclude=CORRUPT":                   "RAFT NO LEADER",
			"/health?serializable=true&exclude=NOSPACE&exclude=CORRUPT": "",
		} {
			code, body := r.probe(path)
			require.Equal(t, want == "", code == http.StatusOK, path)
			require.JSONEq(t, fmt.Sprintf(`{"health":"%t","reason":%q}`, want == "", want), body, path)
		}
	})
}

// A member that has lost its leader keeps serving until it is shut down.
func TestHealthServiceBesideANode(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(1)
		r.beside()
		r.config.DrainDelay = drainDelay
		r.ready()
		serving := func() bool {
			check, err := healthpb.NewHealthClient(r.client).Check(t.Context(), &healthpb.HealthCheckRequest{})
			require.NoError(t, err)
			return check.GetStatus() == healthpb.HealthCheckResponse_SERVING
		}
		require.Eventually(t, serving, within, time.Millisecond)
		r.world.update(func(t *consensusv1.Topology) { t.Leader, t.Term = 0, 3 })
		require.Eventually(t, func() bool { // the metric is set after the health service is updated
			_, body := r.probe("/metrics")
			return strings.Contains(body, "\netcd_server_has_leader 0\n")
		}, within, time.Millisecond)
		require.True(t, serving())
		r.stop()
		require.Eventually(t, func() bool { return !serving() }, within, time.Millisecond)
	})
}
