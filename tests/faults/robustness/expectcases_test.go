package robustness

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// TestExpectations checks that the monitor suspects each kind of failure, and only where it is one.
func TestExpectations(t *testing.T) {
	nodes, proxy := []string{"n1", "n2", "n3"}, []string{"proxy1"}
	failing := experience{endpoint: true, prompt: true}
	slow := experience{endpoint: true, reads: true, writes: true, watches: true, renewals: true, healthy: true, slow: true}
	overdue := experience{endpoint: true, prompt: true, overdue: true}
	noEvents := experience{endpoint: true, reads: true, writes: true, renewals: true}
	everything := []string{"serves no reads", "serves no writes", "delivers no events", "leaves keepalives unanswered"}
	for name, c := range map[string]struct {
		cut     []relay.Link
		process string
		got     experience
		want    []string
	}{
		"no fault":                   {nil, "proxy1", failing, everything},
		"no link to the followers":   {oneWay(proxy, nodes[1:]), "proxy1", failing, everything},
		"no link to the leader":      {oneWay(proxy, nodes[:1]), "proxy1", failing, nil},
		"an election is due":         {oneWay(append(proxy, nodes...), nodes[:1]), "proxy1", failing, everything},
		"no quorum":                  {oneWay(nodes, nodes), "proxy1", failing, nil},
		"waits without a quorum":     {oneWay(nodes, nodes), "proxy1", experience{endpoint: true}, []string{"lets a call that requires a leader wait"}},
		"slow after a fault":         {nil, "proxy1", slow, []string{"stays slower than before the faults"}},
		"slow during a fault":        {oneWay(proxy, nodes[2:]), "proxy1", slow, nil},
		"no link to the lease owner": {oneWay(proxy, []string{"lease1"}), "proxy1", failing, everything},
		"a lease times out":          {nil, "proxy1", overdue, append(everything, "makes clients give up renewed leases")},
		"no link to the hub":         {oneWay(proxy, []string{"hub1"}), "proxy1", noEvents, nil},
		"stale watch":                {oneWay(proxy, nodes), "proxy1", experience{endpoint: true, silent: true}, []string{"keeps a stale watch open"}},
		"wrongly healthy":            {oneWay(nodes, nodes), "n2", experience{healthy: true}, []string{"is healthy although its clients fail"}},
		"wrongly unhealthy":          {nil, "n2", experience{reads: true}, []string{"is unhealthy although it serves its clients"}},
		"isolated hub":               {oneWay([]string{"hub1"}, append(nodes, "n4")), "hub1", experience{healthy: true}, []string{"is healthy although it reaches no node"}},
		"connected hub":              {nil, "hub1", experience{}, []string{"is unhealthy although it reaches a quorum"}},
		"isolated learner":           {oneWay(nodes, []string{"n4"}), "n4", experience{healthy: true}, []string{"is healthy although it gets no data"}},
		"connected learner":          {nil, "n4", experience{}, []string{"is unhealthy although the leader reaches it"}},
	} {
		s := situation{
			voters: nodes, learner: "n4", leader: "n1", up: append([]string{"proxy1", "hub1", "lease1", "n4"}, nodes...), links: map[relay.Link]quality{},
		}
		for _, link := range c.cut {
			s.links[link] = dead
		}
		var texts []string
		for _, found := range s.suspicions(c.process, c.got) {
			texts = append(texts, found.text)
		}
		require.Equal(t, c.want, slices.Compact(texts), name)

		without := s.suspicions(c.process, c.got)
		s.nonvoters, s.up = []string{"n6"}, append(s.up, "n6")
		for _, link := range between(s.nonvoters, s.up) {
			s.links[link] = dead
		}
		require.Equal(t, without, s.suspicions(c.process, c.got), "%s: a broken replica excuses nothing", name)
	}
}

func TestExpectationsWhileADiskHangs(t *testing.T) {
	nodes, mute := []string{"s1", "s2", "s3"}, relay.Link{From: "s2", To: "s1"}
	for name, c := range map[string]struct {
		situation
		want quality // at s2
	}{
		"the other follower's":  {situation{hung: nodes[2:]}, impaired},
		"its own":               {situation{hung: nodes[1:2]}, doubtful},
		"the leader's":          {situation{hung: nodes[:1]}, impaired},
		"a kept leader's":       {situation{hung: nodes[:1], keepsDegraded: true}, doubtful},
		"those of a majority":   {situation{hung: []string{"s1", "s3"}}, doubtful},
		"all":                   {situation{hung: nodes}, doubtful},
		"a replica's":           {situation{hung: []string{"s6"}, nonvoters: []string{"s6"}}, intact},
		"beside a one-way link": {situation{hung: nodes[2:], links: map[relay.Link]quality{mute: doubtful}}, doubtful},
	} {
		c.standalone, c.voters, c.up, c.leader = true, nodes, nodes, "s1"
		require.Equal(t, c.want, c.reach("s2"), name)
		require.False(t, c.leaderless(), name)
	}
}

func TestAWorkingMajorityMustTakeWrites(t *testing.T) {
	nodes := []string{"n1", "n2", "n3"}
	for name, c := range map[string]struct {
		hung      []string
		cut       []relay.Link
		suspected bool
	}{
		"no fault":                        {nil, nil, true},
		"a hung leader with one link":     {nodes[:1], oneWay(nodes[:1], nodes[1:2]), true},
		"a hung leader between the rest":  {nodes[:1], oneWay(nodes[1:2], nodes[2:]), false},
		"two hung disks":                  {nodes[1:], nil, false},
		"the proxy lacks a working voter": {nodes[:1], oneWay([]string{"proxy1"}, nodes[2:]), false},
	} {
		s := situation{voters: nodes, leader: "n1", up: append([]string{"proxy1"}, nodes...), hung: c.hung}
		s.links = map[relay.Link]quality{}
		for _, link := range c.cut {
			s.links[link] = dead
		}
		require.Empty(t, s.clusterSuspicions(), name)
		s.unwritten = true
		require.Equal(t, c.suspected, len(s.clusterSuspicions()) > 0, name)
	}
}
