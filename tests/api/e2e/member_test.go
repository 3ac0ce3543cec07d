package e2e

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func memberCases() []testCase {
	return []testCase{
		{name: "members", run: members},
		{name: "status", run: memberStatus},
		{name: "who answers for itself", run: ownAnswers},
		{name: "own writes", run: ownWrites},
		{name: "health service", run: healthService},
		{name: "http", run: overHTTP},
		{name: "livez and readyz", run: livezAndReadyz},
		{name: "readyz with a corrupt member", run: unreadyWhenCorrupt},
		{name: "auth is off", run: authIsOff},
	}
}

func members(t *testing.T, s *system) {
	list, err := s.client.MemberList(bounded(t))
	require.NoError(t, err)
	require.NotEmpty(t, list.Members)
	ids := map[uint64]bool{}
	for _, m := range list.Members {
		require.NotZero(t, m.ID)
		require.NotEmpty(t, m.Name)
		require.NotEmpty(t, m.PeerURLs)
		require.NotEmpty(t, m.ClientURLs)
		require.Subset(t, s.Endpoints(), m.ClientURLs)
		require.False(t, m.IsLearner)
		ids[m.ID] = true
	}
	require.Len(t, ids, len(list.Members))
	require.True(t, ids[list.Header.MemberId], "the header names a member")
}

// ownAnswers: where clients reach one member alone, that member answers what is asked of a member; behind proxies the leader does.
func ownAnswers(t *testing.T, s *system) {
	list, err := s.client.MemberList(bounded(t))
	require.NoError(t, err)
	for _, endpoint := range s.Endpoints() {
		var at []*etcdserverpb.Member
		for _, m := range list.Members {
			if slices.Contains(m.ClientURLs, endpoint) {
				at = append(at, m)
			}
		}
		state, err := s.client.Status(bounded(t), endpoint)
		require.NoError(t, err)
		want := state.Leader
		if len(at) == 1 {
			want = at[0].ID
		}
		require.Equal(t, want, state.Header.MemberId)
		hash, err := s.client.HashKV(bounded(t), endpoint, 0)
		require.NoError(t, err)
		require.Equal(t, want, hash.Header.MemberId)
		alarms, err := etcdserverpb.NewMaintenanceClient(s.Conn(t, endpoint)).Alarm(bounded(t), &etcdserverpb.AlarmRequest{})
		require.NoError(t, err)
		require.Equal(t, want, alarms.Header.MemberId)
		if want != state.Leader {
			_, err := etcdserverpb.NewMaintenanceClient(s.ClientAt(t, endpoint).ActiveConnection()).MoveLeader(bounded(t),
				&etcdserverpb.MoveLeaderRequest{TargetID: want})
			require.ErrorContains(t, err, "etcdserver: not leader")
		}
	}
}

// ownWrites: what a member has acknowledged it has, also when it is asked about itself. It does not wait for long to hear of it, so a busy
// machine may keep it from that now and then.
func ownWrites(t *testing.T, s *system) {
	const rounds = 50
	for _, endpoint := range s.Endpoints() {
		least := rounds
		for n := 0; n < 3 && least > rounds/10; n++ { // the machine may be busy for as long as one takes
			least = min(least, lateForOwnWrites(t, s.Conn(t, endpoint), rounds))
		}
		require.LessOrEqual(t, least, rounds/10)
	}
}

// lateForOwnWrites gives how often a member did not know yet of what it had just acknowledged.
func lateForOwnWrites(t *testing.T, conn *grpc.ClientConn, rounds int) (late int) {
	t.Helper()
	kv, maintenance := etcdserverpb.NewKVClient(conn), etcdserverpb.NewMaintenanceClient(conn)
	for range rounds {
		written, err := kv.Put(bounded(t), &etcdserverpb.PutRequest{Key: []byte(key(t, "k"))})
		require.NoError(t, err)
		hash, err := maintenance.HashKV(bounded(t), &etcdserverpb.HashKVRequest{Revision: written.Header.Revision})
		if status.Code(err) == codes.OutOfRange {
			late++
		} else {
			require.NoError(t, err)
			require.Equal(t, written.Header.Revision, hash.HashRevision)
		}
		written, err = kv.Put(bounded(t), &etcdserverpb.PutRequest{Key: []byte(key(t, "k"))})
		require.NoError(t, err)
		state, err := maintenance.Status(bounded(t), &etcdserverpb.StatusRequest{})
		require.NoError(t, err)
		if state.Header.Revision < written.Header.Revision {
			late++
		}
	}
	return late
}

func memberStatus(t *testing.T, s *system) {
	put(t, s, key(t, "k"), "v")
	for _, endpoint := range s.Endpoints() {
		st, err := s.client.Status(bounded(t), endpoint)
		require.NoError(t, err)
		require.Equal(t, s.version(), st.Version)
		require.NotZero(t, st.Leader)
		require.NotZero(t, st.RaftTerm)
		require.Positive(t, st.DbSize)
		require.Positive(t, st.DbSizeInUse)
		require.GreaterOrEqual(t, st.RaftIndex, st.RaftAppliedIndex)
		require.NotZero(t, st.RaftAppliedIndex)
		require.Empty(t, st.Errors)
		require.False(t, st.IsLearner)
	}
}

func healthService(t *testing.T, s *system) {
	health := grpc_health_v1.NewHealthClient(s.Conn(t, s.Endpoints()[0]))
	r, err := health.Check(bounded(t), &grpc_health_v1.HealthCheckRequest{})
	require.NoError(t, err)
	require.Equal(t, grpc_health_v1.HealthCheckResponse_SERVING, r.Status)
	watch, err := health.Watch(bounded(t), &grpc_health_v1.HealthCheckRequest{})
	require.NoError(t, err)
	r, err = watch.Recv()
	require.NoError(t, err)
	require.Equal(t, grpc_health_v1.HealthCheckResponse_SERVING, r.Status)
}

func overHTTP(t *testing.T, s *system) {
	base := s.Endpoints()[0]
	code, body := framework.Get(t, base+"/health")
	require.Equal(t, http.StatusOK, code)
	require.JSONEq(t, `{"health":"true","reason":""}`, body)

	code, body = framework.Get(t, base+"/version")
	require.Equal(t, http.StatusOK, code)
	var version map[string]string
	require.NoError(t, json.Unmarshal([]byte(body), &version))
	require.Equal(t, map[string]string{"etcdserver": s.version(), "etcdcluster": clusterVersion, "storage": clusterVersion}, version)

	code, body = framework.Get(t, base+"/metrics")
	require.Equal(t, http.StatusOK, code)
	for _, name := range append(s.ownMetrics(), "etcd_server_has_leader", "grpc_server_handled_total", "process_resident_memory_bytes") {
		require.Contains(t, body, "\n"+name)
	}
	code, _ = framework.Get(t, base+"/nothing-here")
	require.Equal(t, http.StatusNotFound, code)
}
