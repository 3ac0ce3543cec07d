package e2e

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// readiness are the lines of /readyz?verbose where all is well, sorted: etcd's order is another each time.
func readiness() []string {
	return []string{"[+]data_corruption ok", "[+]linearizable_read ok", "[+]non_learner ok", "[+]serializable_read ok"}
}

// sorted gives the lines of a body in order, with the last in its place.
func sorted(body string) []string {
	lines := strings.Split(strings.TrimSuffix(body, "\n"), "\n")
	slices.Sort(lines[:len(lines)-1])
	return lines
}

func livezAndReadyz(t *testing.T, s *system) {
	for path, want := range map[string][]string{
		"/livez":         {"ok"},
		"/livez?verbose": {"[+]serializable_read ok", "ok"},
		"/livez?exclude=serializable_read&verbose":   {"ok"},
		"/livez/serializable_read?verbose":           {"[+]serializable_read ok", "ok"},
		"/readyz":                                    {"ok"},
		"/readyz?verbose":                            append(readiness(), "ok"),
		"/readyz?verbose&exclude=non_learner":        {"[+]data_corruption ok", "[+]linearizable_read ok", "[+]serializable_read ok", "ok"},
		"/readyz?verbose&exclude=":                   append(readiness(), "ok"),
		"/readyz?verbose&exclude=none":               append(readiness(), "ok"),
		"/readyz/data_corruption":                    {"ok"},
		"/readyz/linearizable_read":                  {"ok"},
		"/readyz/non_learner?verbose":                {"[+]non_learner ok", "ok"},
		"/readyz/non_learner?exclude=non_learner":    {"ok"},
		"/readyz/serializable_read?verbose=0&others": {"[+]serializable_read ok", "ok"},
	} {
		code, body := framework.Get(t, s.Endpoints()[0]+path)
		require.Equal(t, http.StatusOK, code, path)
		require.Equal(t, want, sorted(body), path)
	}
	for _, path := range []string{"/livez/", "/livez/linearizable_read", "/readyz/nothing", "/readyz/non_learner/"} {
		code, _ := framework.Get(t, s.Endpoints()[0]+path)
		require.Equal(t, http.StatusNotFound, code, path)
	}
}

// unreadyWhenCorrupt checks that a member reports the alarm as soon as it learns of it.
func unreadyWhenCorrupt(t *testing.T, s *system) {
	maintenance := pb.NewMaintenanceClient(s.Conn(t, s.Endpoints()[0]))
	alarm := func(action pb.AlarmRequest_AlarmAction) {
		_, err := maintenance.Alarm(context.WithoutCancel(t.Context()), &pb.AlarmRequest{Action: action, MemberID: 5, Alarm: pb.AlarmType_CORRUPT})
		require.NoError(t, err)
	}
	readyz := func(want int, lines string) {
		t.Helper()
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			code, body := framework.Get(t, s.Endpoints()[0]+"/readyz/data_corruption")
			assert.Equal(c, want, code)
			assert.Equal(c, lines, body)
		}, timeout, 10*time.Millisecond)
	}
	alarm(pb.AlarmRequest_ACTIVATE)
	defer func() {
		alarm(pb.AlarmRequest_DEACTIVATE)
		readyz(http.StatusOK, "ok\n")
	}()
	readyz(http.StatusServiceUnavailable, "[-]data_corruption failed: alarm activated: CORRUPT\n\n")
}

// awaitAlarm waits until /health fails with the reason. A separate proxy asks any member for the alarms, and
// a follower waits only briefly for entries that it has not applied.
func awaitAlarm(t *testing.T, s *system, reason string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		code, body := framework.Get(t, s.Endpoints()[0]+"/health")
		assert.Equal(c, http.StatusServiceUnavailable, code)
		assert.JSONEq(c, `{"health":"false","reason":"`+reason+`"}`, body)
	}, timeout, 10*time.Millisecond)
}

// requireAliveAndNotReady checks a member that has lost the majority. Its clients keep it for what it can still do.
func requireAliveAndNotReady(t *testing.T, at string, health grpc_health_v1.HealthClient) {
	t.Helper()
	code, body := framework.Get(t, at+"/readyz")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Regexp(t, `(?m)^\[-\]linearizable_read failed: etcdserver: request timed out`, body)
	for _, well := range []string{"data_corruption", "non_learner", "serializable_read"} {
		require.Contains(t, body, "[+]"+well+" ok\n")
	}
	require.True(t, strings.HasSuffix(body, "\n\n"))
	code, body = framework.Get(t, at+"/livez")
	require.Equal(t, http.StatusOK, code)
	require.Equal(t, "ok\n", body)
	now, err := health.Check(bounded(t), &grpc_health_v1.HealthCheckRequest{})
	require.NoError(t, err)
	require.Equal(t, grpc_health_v1.HealthCheckResponse_SERVING, now.Status)
}
