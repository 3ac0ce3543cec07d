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
