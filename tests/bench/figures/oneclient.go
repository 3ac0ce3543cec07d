package main

import "fmt"

// oneClient returns the latency of each call of one client as a ratio to etcd's, by distance and by site.
func oneClient(system string) table {
	t := table{head: "Call | 0 ms, L | 0 ms, F | 2 ms, L | 2 ms, F | 50 ms, L | 50 ms, F", ratiosOnly: true}
	for _, call := range [][2]string{
		{"put", "Put"},
		{"event", "Put, until its event"},
		{"follower-event", "Event of a put at a follower"},
		{"get", "Get"},
		{"list", "List"},
		{"members", "Member list"},
		{"update", "Get, then a conditional update"},
		{"lock", "Handing over a lock"},
		{"resume", "Watch from a revision"},
		{"watch", "Watch from now"},
		{"progress", "Progress request"},
		{"status", "Status"},
		{"grant", "Grant"},
		{"session", "Grant and first keepalive"},
		{"ttl", "Time to live"},
		{"revoke", "Revoke"},
	} {
		l := line{label: call[1]}
		for _, ms := range []int{0, 2, 50} {
			for _, site := range []string{"leader", "follower"} {
				row, field := fmt.Sprintf("lone-%d-%s", ms, site), "call_ms."+call[0]
				l.cells = append(l.cells, cell{series{row, system, field}, series{row, etcd, field}})
			}
		}
		t.lines = append(t.lines, l)
	}
	return t
}

// besideOthers returns the latency of one client's calls on standalone members 50 ms apart, while others write.
func besideOthers() table {
	t := table{head: "Call | etcd, L | Holdfast, L | etcd, F | Holdfast, F"}
	for _, call := range [][2]string{
		{"put", "Put"},
		{"follower-event", "Event of a put at a follower"},
		{"get", "Get"},
		{"update", "Get, then a conditional update"},
		{"lock", "Handing over a lock"},
	} {
		l := line{label: call[1], unit: " ms"}
		for _, row := range []string{"lone-50-leader-shared", "lone-50-follower-shared"} {
			base := series{row, etcd, "call_ms." + call[0]}
			l.cells = append(l.cells, cell{value: base}, cell{series{row, standalone, base.field}, base})
		}
		t.lines = append(t.lines, l)
	}
	return t
}
