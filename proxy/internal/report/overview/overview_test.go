package overview

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/report/verdict"
	"github.com/holdfastdb/holdfast/services/cluster"
)

func lines(rows []verdict.Instance) (out []string) {
	for _, r := range rows {
		out = append(out, strings.TrimSpace(fmt.Sprintf("%s %v lag=%d %v %s", r.GetName(), r.GetRole(), r.GetLag(), r.GetHealth(), r.GetReason())))
	}
	return out
}

func TestMemberRows(t *testing.T) {
	answered := func(id, leader, term, applied uint64, errs ...string) member {
		return member{
			ID: id, Name: fmt.Sprint("n", id), Learner: id == 4,
			status: &pb.StatusResponse{Leader: leader, RaftTerm: term, RaftIndex: applied, RaftAppliedIndex: applied, Errors: errs},
		}
	}
	require.Equal(t, []string{
		"n1 ROLE_FOLLOWER lag=30 HEALTH_HEALTHY", // deposed, and does not know it yet
		"n2 ROLE_LEADER lag=0 HEALTH_HEALTHY",
		"n3 ROLE_VOTER lag=0 HEALTH_DOWN refused",
		"n4 ROLE_LEARNER lag=95 HEALTH_UNHEALTHY etcdserver: no leader",
	}, lines(memberRows([]member{
		answered(2, 2, 5, 100), answered(1, 1, 4, 70), answered(4, 0, 6, 5, "etcdserver: no leader"),
		{ID: 3, Name: "n3", Err: errors.New("refused")},
	})))
}

func TestRowsHaveTheReportedCauses(t *testing.T) {
	proxy := seen(consensusv1.ServiceKind_SERVICE_KIND_PROXY, 1, 0, "a problem")
	proxy.Announcement.Health.Causes = &consensusv1.Causes{UnreachableHubs: []string{"hub"}}
	m := member{ID: 7, status: &pb.StatusResponse{}, description: &statusv1.DescribeResponse{
		Causes: &consensusv1.Causes{Damaged: true}, Services: []*statusv1.Registration{proxy},
	}}
	causes := memberRows([]member{m})[0].Causes
	require.True(t, causes.GetDamaged())
	require.True(t, causes.GetNoLeader())
	require.Equal(t, []string{"hub"}, serviceRows(&cluster.State{}, []member{m})[0].Causes.GetUnreachableHubs())
}

func TestOnlyAFarReplicaGetsItsLongerTimeout(t *testing.T) {
	state := &cluster.State{Reports: map[string]*consensusv1.Topology{"voter:1": {ElectionMs: 1000}, "replica:1": {ElectionMs: 6000}}}
	for address, want := range map[string]time.Duration{"voter:1": 2 * time.Second, "silent:1": 2 * time.Second, "replica:1": 12 * time.Second} {
		require.Equal(t, want, timeoutFor(t.Context(), state, cluster.Member{Address: address}), address)
	}
}

// seen returns a registration of one run of the service "a". An unknown option is its problem.
func seen(kind consensusv1.ServiceKind, run, ageS uint64, options ...string) *statusv1.Registration {
	a := &consensusv1.Announcement{Kind: kind, Name: "a", Run: run, Version: "1", Address: "a:1", Health: &consensusv1.ServiceHealth{Lag: 2}}
	r := &statusv1.Registration{Announcement: a, AgeMs: ageS * 1000}
	for _, option := range options {
		switch option {
		case "ended":
			r.Ended = true
		case "draining":
			a.Draining = true
		case "other port":
			a.Address = "a:2"
		case "current member":
			a.MemberId = 1
		case "removed member":
			a.MemberId = 9
		default:
			a.Health.Problem = option
		}
	}
	return r
}

func TestServiceRows(t *testing.T) {
	const (
		hub, proxy = consensusv1.ServiceKind_SERVICE_KIND_WATCH_HUB, consensusv1.ServiceKind_SERVICE_KIND_PROXY
		healthy    = "a ROLE_WATCH_HUB lag=2 HEALTH_HEALTHY"
		killed     = " lag=0 HEALTH_DOWN disconnected without shutting down"
	)
	type node = []*statusv1.Registration
	for name, c := range map[string]struct {
		nodes []node
		want  []string
	}{
		"running":               {nodes: []node{{seen(hub, 1, 0)}, {seen(hub, 1, 1)}}, want: []string{healthy}},
		"with a problem":        {nodes: []node{{seen(hub, 1, 0, "lagging")}}, want: []string{"a ROLE_WATCH_HUB lag=2 HEALTH_UNHEALTHY lagging"}},
		"cut off from one node": {nodes: []node{{seen(hub, 1, 9, "ended", "stale")}, {seen(hub, 1, 0)}}, want: []string{healthy}},
		"killed":                {nodes: []node{{seen(hub, 1, 0, "ended")}}, want: []string{"a ROLE_WATCH_HUB" + killed}},
		"paused": {
			nodes: []node{{seen(hub, 1, 4)}}, want: []string{"a ROLE_WATCH_HUB lag=0 HEALTH_DOWN no response for 4s"},
		},

		"shut down, seen by one node":    {nodes: []node{{seen(hub, 1, 9, "ended")}, {seen(hub, 1, 1, "ended", "draining")}}},
		"restarted with an earlier time": {nodes: []node{{seen(hub, 2, 9, "ended"), seen(hub, 1, 0, "other port")}}, want: []string{healthy}},
		"restarted, then shut down":      {nodes: []node{{seen(hub, 1, 9, "ended"), seen(hub, 2, 1, "ended", "draining")}}},
		"killed twice":                   {nodes: []node{{seen(hub, 1, 9, "ended"), seen(hub, 2, 1, "ended")}}, want: []string{"a ROLE_WATCH_HUB" + killed}},
		"two proxies of one name": {
			nodes: []node{{seen(proxy, 1, 5, "ended"), seen(proxy, 2, 0, "other port")}},
			want:  []string{"a ROLE_PROXY" + killed, "a ROLE_PROXY lag=2 HEALTH_HEALTHY"},
		},
		"standalone member killed": {
			nodes: []node{{seen(proxy, 1, 5, "ended", "current member"), seen(hub, 1, 5, "ended")}},
			want:  []string{"a ROLE_PROXY" + killed, "a ROLE_WATCH_HUB" + killed},
		},
		"standalone member killed and removed": {
			nodes: []node{{seen(proxy, 1, 5, "ended", "removed member"), seen(hub, 1, 5, "ended", "removed member")}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			state := &cluster.State{Members: []cluster.Member{{ID: 1}}}
			var members []member
			for _, registrations := range c.nodes {
				members = append(members, member{description: &statusv1.DescribeResponse{Services: registrations}})
			}
			require.Equal(t, c.want, lines(serviceRows(state, members)))
		})
	}
}
