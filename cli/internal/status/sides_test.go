package status_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// script is a proxy that returns its overviews in turn after the delay, and then repeats the last.
type script struct {
	statusv1.UnimplementedClusterServer
	overviews []*statusv1.OverviewResponse
	delay     time.Duration
	calls     atomic.Int64
}

func (s *script) Overview(ctx context.Context, _ *statusv1.OverviewRequest) (*statusv1.OverviewResponse, error) {
	return s.overviews[min(int(s.calls.Add(1)), len(s.overviews))-1], clock.Pause(ctx, s.delay)
}

func serveScript(t *testing.T, delay time.Duration, overviews ...*statusv1.OverviewResponse) string {
	t.Helper()
	l, server := listen(t), grpc.NewServer()
	statusv1.RegisterClusterServer(server, &script{overviews: overviews, delay: delay})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

// brief returns an overview without a generation, a term or a run. A leader of 0 means none.
func brief(cluster, leader uint64, members ...uint64) *statusv1.OverviewResponse {
	overview := &statusv1.OverviewResponse{ClusterId: cluster, Verdict: &statusv1.Verdict{
		Findings: []*statusv1.Finding{{Severity: statusv1.Severity_SEVERITY_OK, Text: "works"}},
	}}
	for _, id := range members {
		row := &statusv1.Instance{Name: fmt.Sprint("n", id), MemberId: id, Role: statusv1.Role_ROLE_FOLLOWER, Health: statusv1.Health_HEALTH_HEALTHY}
		if id == leader {
			row.Role, overview.Leadership = statusv1.Role_ROLE_LEADER, &statusv1.Leadership{MemberId: id}
		}
		overview.Instances = append(overview.Instances, row)
	}
	return overview
}

// current returns an overview of the members 1, 2 and 3 of cluster 1.
func current(generation, leader, term, run uint64) *statusv1.OverviewResponse {
	overview := brief(1, leader, 1, 2, 3)
	overview.Generation, overview.Revision = &generation, 7
	if leader != 0 {
		overview.Leadership = &statusv1.Leadership{MemberId: leader, Term: term, Run: run}
	}
	return overview
}

func TestSides(t *testing.T) {
	type turns = []*statusv1.OverviewResponse
	stalled := current(5, 1, 2, 10)
	stalled.Leadership, stalled.Instances[0].Health = nil, statusv1.Health_HEALTH_UNHEALTHY
	for name, c := range map[string]struct {
		a, b   turns
		differ bool
	}{
		"cluster IDs":                 {turns{brief(1, 1, 1)}, turns{brief(2, 1, 1)}, true},
		"generations":                 {turns{current(5, 1, 2, 10)}, turns{current(6, 0, 0, 0)}, true},
		"generation 0":                {turns{current(0, 0, 0, 0)}, turns{current(6, 0, 0, 0)}, true},
		"disjoint members":            {turns{brief(1, 1, 1)}, turns{brief(1, 2, 2)}, true},
		"copies with the same leader": {turns{current(5, 1, 2, 10)}, turns{current(5, 1, 2, 11)}, true},
		"copies with different ones":  {turns{current(5, 1, 2, 10)}, turns{brief(1, 2, 1, 2, 3)}, true},
		"an unknown generation":       {turns{current(5, 1, 2, 10)}, turns{brief(1, 1, 1, 2, 3)}, false},
		"cut off with an old list":    {turns{brief(1, 1, 1)}, turns{brief(1, 0, 2, 3)}, false},
		"deposed and cut off":         {turns{stalled}, turns{current(5, 2, 3, 20)}, false},
		"a new member":                {turns{brief(1, 1, 1)}, turns{brief(1, 1, 1, 2)}, false},
		"an election":                 {turns{current(5, 1, 2, 10), current(5, 2, 3, 20)}, turns{current(5, 2, 3, 20)}, false},
		"an election, noticed late":   {turns{current(5, 1, 2, 10), current(5, 1, 2, 10), stalled}, turns{current(5, 2, 3, 20)}, false},
		"leadership that returns":     {turns{current(5, 1, 2, 10), current(5, 1, 4, 10)}, turns{current(5, 2, 3, 20)}, false},
		"a restarted leader":          {turns{current(5, 1, 2, 10), current(5, 1, 3, 11)}, turns{current(5, 1, 3, 11)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			out, err := run(t, "--endpoints", serveScript(t, 0, c.a...)+","+serveScript(t, 0, c.b...))
			if c.differ {
				require.ErrorContains(t, err, "The endpoints belong to 2 different clusters or generations")
				require.NotContains(t, out, "works")
			} else {
				require.NoError(t, err)
				require.Contains(t, out, "ok: works\n\n")
			}
		})
	}
}

func TestSidesNameTheirEndpoints(t *testing.T) {
	const began = 1_700_000_000e9
	vague, stale := serveScript(t, 0, brief(1, 0, 1, 2, 3)), serveScript(t, 0, current(began, 0, 0, 0))
	led := serveScript(t, 0, current(began+60e9, 2, 2, 10))
	out, err := run(t, "--endpoints", strings.Join([]string{vague, stale, led}, ","))
	require.Error(t, err)
	require.Contains(t, out, "failed: At "+led+": cluster 1, generation began 2023-11-14 22:14:20 UTC, voters n1, n2 (leader), n3, revision 7; the table shows this side\n"+
		"failed: At "+stale+": cluster 1, generation began 2023-11-14 22:13:20 UTC, voters n1, n2, n3, no leader, revision 7\n"+
		"warning: The side of these endpoints is unknown: "+vague+"\n")
}

func TestAStoppedEndpointIsReportedOnce(t *testing.T) {
	listed, unlisted, paused := listen(t), listen(t), listen(t)
	overview := brief(1, 1, 1)
	for _, l := range []net.Listener{listed, paused} {
		overview.Instances = append(overview.Instances, &statusv1.Instance{
			Role: statusv1.Role_ROLE_PROXY, Address: l.Addr().String(), Health: statusv1.Health_HEALTH_DOWN,
		})
	}
	first := serveScript(t, 0, overview)
	require.NoError(t, listed.Close())
	require.NoError(t, unlisted.Close())
	for l, warned := range map[net.Listener]bool{listed: false, unlisted: true, paused: true} {
		out, _ := run(t, "--endpoints", first+","+l.Addr().String(), "--command-timeout=1m")
		require.Contains(t, out, "ok: works")
		require.Equal(t, warned, strings.Contains(out, "Not compared"), out)
	}
}

func TestSlowEndpoints(t *testing.T) {
	first := serveScript(t, 0, brief(1, 1, 1))
	t.Run("slower than the first", func(t *testing.T) {
		t.Parallel()
		_, err := run(t, "--endpoints",
			first+","+serveScript(t, 2500*time.Millisecond, brief(2, 2, 2)), "--command-timeout=1m")
		require.ErrorContains(t, err, "different clusters")
	})
	t.Run("silent", func(t *testing.T) {
		t.Parallel()
		paused, stuck, began := listen(t).Addr().String(), serveScript(t, time.Hour, brief(2, 2, 2)), time.Now()
		out, err := run(t, "--endpoints", strings.Join([]string{paused, stuck, first}, ","), "--command-timeout=1m")
		require.NoError(t, err)
		require.Less(t, time.Since(began), 30*time.Second)
		require.Regexp(t, "^warning: Not compared with the other endpoints: .*"+paused, out)
		require.Contains(t, out, stuck+": no response in time")
	})
}
