package robustness

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// kindOf returns node, hub, lease, proxy or nats for the name of a process. A standalone member is a node.
func kindOf(name string) string {
	kind := strings.TrimRight(name, "0123456789")
	if kind == "s" || kind == "n" {
		return "node"
	}
	return kind
}

// dials reports whether one kind of process connects to another. The link faults are generated from it,
// and a run fails if it sees any other connection.
func dials(from, to string) bool {
	return slices.Contains(map[string][]string{
		"node":  {"node", "nats"},
		"hub":   {"node", "nats"},
		"lease": {"node", "nats", "lease"},
		"proxy": {"node", "hub", "lease"},
	}[from], to)
}

// role selects one process of a kind, or every one. An empty kind matches all processes.
type role struct {
	name, kind string
	every      bool
}

func roles(standalone bool) []role {
	list := []role{{"leader", "node", false}, {"follower", "node", false}, {"nonvoter", "node", false}, {"voters", "node", true}, {"all", "", true}}
	if standalone {
		return list
	}
	return append(list, []role{
		{"hub", "hub", false},
		{"lease", "lease", false},
		{"proxy", "proxy", false},
		{"nats", "nats", false},
		{"hubs", "hub", true},
		{"leases", "lease", true},
		{"proxies", "proxy", true},
	}...)
}

// connects reports whether a process of this role dials one of the other.
func (r role) connects(to role) bool {
	switch {
	case r == to && (r.every || r.name == "leader" || r.name == "nonvoter"):
		return false
	case r.kind == "":
		return to.kind != "proxy"
	case to.kind == "":
		return r.kind != "nats"
	default:
		return dials(r.kind, to.kind)
	}
}

// choose returns those of the processes that have the role. There may be none.
func (r role) choose(rng *rand.Rand, processes, nonvoters []string, leader string) []string {
	if r.name == "nonvoter" {
		processes = nonvoters
	} else if r.kind != "" {
		processes = except(ofKind(processes, r.kind), nonvoters...)
	}
	switch others := except(processes, leader); {
	case r.every:
		return processes
	case r.name == "leader":
		return []string{leader}
	case len(others) == 0:
		return nil
	default:
		return []string{pick(rng, others)}
	}
}

func ofKind(names []string, kind string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return kindOf(name) != kind })
}

func except(names []string, unwanted ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(unwanted, name) })
}

// checkTopology fails the test if the processes used a link that no fault is generated for.
func (s *system) checkTopology(t *testing.T) {
	t.Helper()
	for _, link := range s.network.Dialled() {
		if link.From != "" && link.From != link.To && !dials(kindOf(link.From), kindOf(link.To)) {
			t.Errorf("%s dialled %s: add that link to the function dials", link.From, link.To)
		}
	}
}
