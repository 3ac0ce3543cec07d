package main

// comparison returns the panels of the README's chart.
func comparison() []panel {
	const far = "lone-50-follower-shared"
	return []panel{
		{"One client at a follower", "Members 50 ms apart; others write", []line{
			versus("Put", far, "call_ms.put", " ms"),
			versus("Get", far, "call_ms.get", " ms"),
			versus("Handing over a lock", far, "call_ms.lock", " ms"),
		}},
		{"A small cluster on a slow disk", "Each sync takes 10 ms longer", []line{
			versus("Flushes a second, at 5 puts a second", "cheap-disk-5", "flushes_per_s", ""),
			versus("Data a second, at 5 puts a second", "cheap-disk-5", "volume_kb_per_s", " kB"),
			versus("Latency, at 150 puts a second", "cheap-disk-150", "p50_ms", " ms"),
		}},
		{"1,000 clients", "All servers share one CPU", []line{
			versus("Puts a second", "put-1000-equal", rate, ""),
			versus("Gets a second", "range-1000", rate, ""),
		}},
	}
}

// etcdWins returns the README's table of what etcd does better.
func etcdWins() table {
	return table{head: "Lower is better | etcd | Standalone | Split | Why", noRatios: true, lines: []line{
		versus("New watch, or progress request", "lone-2-follower", "call_ms.watch", " ms").
			because("It asks a quorum, here 2 ms away, so it is never stale"),
		versus("A lease's time to live, at the leader", "lone-2-leader", "call_ms.ttl", " ms").
			because("The same"),
		versus("CPU time to create a watch", "watch-create", cpu, " µs").
			because("The same"),
		versus("`Status` at a follower", "lone-2-follower", "call_ms.status", " ms").
			because("A separate proxy asks the leader"),
		versus("A write under control plane traffic", "control-plane", "p50_ms", " ms").
			because("A separate proxy adds a hop to each call"),
		versus("Memory after 100,000 puts", "put-1000-equal", memory, " MB").
			because("It is [traded for CPU time](docs/performance.md#on-a-small-machine)"),
		versus("Idle traffic", "light-watch", "peer_kb_per_s", " kB/s").
			because("Processes check each other, to notice faults quickly"),
		versus("Idle CPU time per second", "light-watch", "cpu_ms_per_s", " ms").
			because("The same"),
	}}
}

// because returns the line with a reason in its last column.
func (l line) because(reason string) line {
	l.reason = reason
	return l
}
