package status_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// system is an overview that a test changes.
type system struct{ *statusv1.OverviewResponse }

// newSystem returns healthy voters n1, n2 and so on, and the services p1, p2 and hub.
func newSystem(voters uint64) system {
	var ids []uint64
	for id := range voters {
		ids = append(ids, id+1)
	}
	s := system{brief(1, 1, ids...)}
	for _, voter := range s.GetInstances() {
		voter.Lag, voter.Details = new(uint64), &statusv1.MemberDetails{RoundTripUs: map[uint64]uint64{}}
		for _, id := range ids {
			voter.Details.RoundTripUs[id] = 1
		}
	}
	s.Verdict.Processes = s.GetInstances()
	s.add("p1", statusv1.Role_ROLE_PROXY)
	s.add("p2", statusv1.Role_ROLE_PROXY)
	s.add("hub", statusv1.Role_ROLE_WATCH_HUB)
	return s
}

func (s system) add(name string, role statusv1.Role) *statusv1.Instance {
	row := &statusv1.Instance{
		Name: name, Role: role, Address: name + ":1", Lag: new(uint64), Health: statusv1.Health_HEALTH_HEALTHY,
	}
	s.Instances = append(s.Instances, row)
	s.Verdict.Processes = s.GetInstances()
	return row
}

func (s system) row(name string) *statusv1.Instance {
	for _, row := range s.GetInstances() {
		if row.GetName() == name {
			return row
		}
	}
	panic(name)
}

func (s system) kill(name string) {
	s.row(name).Health = statusv1.Health_HEALTH_DOWN
	s.Verdict.Findings = append(s.Verdict.Findings, &statusv1.Finding{
		Severity: statusv1.Severity_SEVERITY_FAILED, Text: "down: " + name,
	})
}

func (s system) spoil(name string) {
	s.row(name).Health, s.row(name).Reason = statusv1.Health_HEALTH_UNHEALTHY, "a problem"
}

func (s system) addLearner(name string) *statusv1.Instance {
	row := s.add(name, statusv1.Role_ROLE_LEARNER)
	row.MemberId = 0xf
	return row
}

func TestCanStop(t *testing.T) {
	const noQuorum = "writes need 2 of 3 voters"
	unlink := func(s system) { delete(s.row("n2").GetDetails().GetRoundTripUs(), 3) }
	for name, c := range map[string]struct {
		voters       uint64
		change       func(system)
		target, want string
	}{
		"the leader":              {3, func(system) {}, "n1", ""},
		"by ID":                   {3, func(system) {}, "2", ""},
		"by address":              {3, func(system) {}, "http://p1:1", ""},
		"a mistyped name":         {3, func(system) {}, "n9", "no member or service has"},
		"a shared name":           {3, func(s system) { s.row("p1").Name = "n1" }, "n1", "2 processes match"},
		"the only voter":          {1, func(system) {}, "n1", "writes need 1 of 1"},
		"another is down":         {3, func(s system) { s.kill("n2") }, "n3", noQuorum},
		"one of five is down":     {5, func(s system) { s.kill("n2") }, "n3", ""},
		"it is down itself":       {3, func(s system) { s.kill("n2") }, "n2", ""},
		"it is unhealthy itself":  {3, func(s system) { s.spoil("n2") }, "n2", ""},
		"another is unhealthy":    {5, func(s system) { s.spoil("n2") }, "n3", "n2 is unhealthy (a problem)"},
		"the others are unlinked": {3, unlink, "n1", noQuorum},
		"it is unlinked itself":   {3, unlink, "n2", ""},
		"a service is joining":    {3, func(s system) { s.row("hub").Lag = nil }, "n1", "hub is still joining"},
		"a learner is behind": {
			3, func(s system) { s.addLearner("n4").Lag = new(uint64(5000)) }, "n1", "n4 is 5000 entries behind",
		},
		"a new member has not started": {
			3, func(s system) { s.addLearner("").Health = statusv1.Health_HEALTH_DOWN }, "n1", "f has been added",
		},
		"a certificate would be refused": {
			3, func(s system) { s.row("n2").Warnings = []string{"bad file" + certs.ProblemAdvice} }, "n2", "bad file",
		},
		"another has kept its certificate": {
			3, func(s system) { s.row("n2").Warnings = []string{"bad file" + certs.ProblemAdvice} }, "n1", "",
		},
		"another warning":    {3, func(s system) { s.row("n2").Warnings = []string{"a remark"} }, "n2", ""},
		"the last proxy":     {3, func(s system) { s.kill("p2") }, "p1", "it is the only proxy"},
		"a hub that hangs":   {3, func(s system) { s.kill("hub"); s.spoil("p1") }, "hub", ""},
		"an unhealthy NATS":  {3, func(s system) { s.add("nats", statusv1.Role_ROLE_NATS); s.spoil("nats") }, "n1", ""},
		"writes fail anyway": {3, func(s system) { s.Verdict.Findings = nil; s.kill("p2") }, "n1", "down: p2"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSystem(c.voters)
			c.change(s)
			out, err := run(t, "--endpoints", serveScript(t, 0, s.OverviewResponse), "--can-stop", c.target)
			if c.want == "" {
				require.NoError(t, err)
				require.Contains(t, out, ": "+c.target+" can be stopped\n")
			} else {
				require.ErrorContains(t, err, c.want)
				require.Contains(t, out, "failed: Do not stop "+c.target+": ")
			}
		})
	}
}

func TestAGateNeedsEveryEndpoint(t *testing.T) {
	stopped := listen(t)
	healthy, explained := newSystem(3), newSystem(3)
	explained.kill("p2")
	endpoints := func(s system) string {
		return fmt.Sprintf("--endpoints=%s,%s", serveScript(t, 0, s.OverviewResponse), stopped.Addr())
	}
	first, second := endpoints(healthy), endpoints(explained)
	require.NoError(t, stopped.Close())

	_, err := run(t, first)
	require.NoError(t, err)
	for _, gate := range []string{"--can-stop=n1", "--wait=1ms"} {
		_, err = run(t, first, gate)
		require.ErrorContains(t, err, "no status from "+stopped.Addr().String())
	}
	_, err = run(t, second, "--can-stop=n1")
	require.NoError(t, err)
}

func TestWait(t *testing.T) {
	broken, slow, healthy := newSystem(3), newSystem(3), newSystem(3)
	broken.kill("n2")
	slow.spoil("n2")
	for gate, want := range map[string]string{"--events": "The cluster is healthy", "--can-stop=n3": "n3 can be stopped"} {
		endpoint := serveScript(t, 0, broken.OverviewResponse, slow.OverviewResponse, healthy.OverviewResponse)
		out, err := run(t, "--endpoints", endpoint, "--wait=1m", gate)
		require.NoError(t, err)
		require.Contains(t, out, "ok: works\nok: "+want+"\n\n")
		require.NotRegexp(t, "down|unhealthy", out)
	}

	// The time ends during the second survey, whose failure says nothing.
	_, err := run(t, "--endpoints", serveScript(t, 200*time.Millisecond, broken.OverviewResponse), "--wait=550ms")
	require.EqualError(t, err, "The cluster is not healthy: down: n2")
}
