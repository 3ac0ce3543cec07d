package main

import (
	"fmt"
	"strings"
)

// The benchmark's systems.
const (
	etcd       = "etcd"
	standalone = "standalone"
	split      = "split"
	compose    = "compose"
)

// Fields of the benchmark's results. Only for rate is a higher value better.
const (
	rate   = "ops_per_s"
	cpu    = "cpu_us_per_op"
	p99    = "p99_ms"
	memory = "anonymous_mb"
)

// The factors by which figures vary between runs, as the page's method states them.
const (
	usualVariation       = 1.10
	manyClientsVariation = 1.25
)

// parts returns what is measured. No row may be in two parts, or a ratio could compare runs that were not paired.
func parts() []part {
	const short, twoSystems = "-seconds=2 -warmup=0.6", " -systems=etcd,standalone"
	return []part{
		{"calls", "put-1000-equal|range-1000|(put|range)-shipped|put-small-heap", short},
		{"streams", "(watch|keepalive)-1000|watch-create", short + " -systems=etcd,standalone,split"},
		{"one-client", "lone-(0|2)-.*|lone-resume.*", short},
		{"one-client-far", "lone-50-(leader|follower)", short + " -pin=false"},
		{"one-client-shared", "lone-50-.*-shared", short + " -pin=false" + twoSystems},
		{"replay", "replay-highest(-compressed)?", ""},
		{"control-plane", "control-plane(-flood)?", ""}, // a shorter run would end before the first compaction
		{"control-plane-300", "control-plane-300", "-seconds=8" + twoSystems},
		{"kubectl", "kubectl-get-.*", "-seconds=3" + twoSystems},
		{"locks", "(lock(-contended)?|election|time-to-live)-100", short + twoSystems},
		{"long-lists", "list-(pages|count)-one", short + twoSystems + " -runs=1"}, // etcd takes most of a minute
		{
			"other-calls",
			"(range-sorted|snapshot-.*|hashkv|defragment|lease-list|http-.*|ctl-get)-one",
			"-seconds=1 -warmup=0.3" + twoSystems,
		},
		{"idle", "light-watch", "-warmup=6 -seconds=10"},
		{"cheap-disk", "cheap-disk-(5|30|150)", twoSystems},
		{"slow-leader", "sick-disk", ""},
		{"restart", "large", "-large-gb=1 -runs=1"},
		{"dev", "dev-start(-one)?", twoSystems},
		{"backup", "backup", "-seconds=10 -systems=standalone"},
		{"recovery", "standby|undo|cutover", short + " -systems=standalone"},
		{"tracing", "put-(1000|traced|traced-all)", short + " -systems=compose"},
		{
			// A short run gives a limited proxy so little CPU time that it understates the rate of a single one.
			"scaling", "scale-(events|keepalives|lists)-.*",
			"-seconds=10 -warmup=2 -event-seconds=20 -data=/dev/shm -chart=docs/images/scaling.svg",
		},
		{"sizing", "list-(fleet|distinct)|idle-(streams|watches)", short + " -systems=split -runs=1"},
	}
}

// tables returns the tables by the names that the pages use.
func tables() map[string]table {
	const systems = "Measure | etcd | Standalone | Split"
	return map[string]table{
		"one-shared":     besideOthers(),
		"one-standalone": oneClient(standalone),
		"one-split":      oneClient(split),
		"resume": {head: systems, subject: "resuming watches ", lines: []line{
			versus("Without auth", "lone-resume", "p50_ms", " ms"),
			versus("With TLS and a token", "lone-resume-token", "p50_ms", " ms"),
		}},
		"calls": {head: systems + " | Compose", variation: manyClientsVariation, lines: []line{
			versus("Puts per second", "put-1000-equal", rate, "", compose),
			versus("p99 of a put", "put-1000-equal", p99, " ms", compose),
			versus("CPU time per put", "put-1000-equal", cpu, " µs", compose),
			versus("Memory after 100,000 puts", "put-1000-equal", memory, " MB", compose),
			versus("Gets per second", "range-1000", rate, "", compose),
			versus("p99 of a get", "range-1000", p99, " ms", compose),
			versus("CPU time per get", "range-1000", cpu, " µs", compose),
		}},
		"streams": {head: systems, variation: manyClientsVariation, lines: []line{
			versus("CPU time per event", "watch-1000", cpu, " µs"),
			versus("CPU time per keepalive", "keepalive-1000", cpu, " µs"),
			versus("CPU time to create a watch", "watch-create", cpu, " µs"),
		}},
		"replay": {head: systems, lines: []line{
			versus("Writes per second", "replay-highest", rate, ""),
			versus("Memory", "replay-highest", memory, " MB"),
			versus("Database file", "replay-highest", "file_mb", " MB"),
			versus("Writes per second, with compression", "replay-highest-compressed", rate, ""),
			versus("Database file, with compression", "replay-highest-compressed", "file_mb", " MB"),
			versus("Bytes to disk per write, with compression", "replay-highest-compressed", "disk_bytes_per_op", ""),
		}},
		"control-plane": {head: systems, lines: []line{
			versus("Median latency of a write", "control-plane", "p50_ms", " ms"),
			versus("p99 of a write", "control-plane", p99, " ms"),
			versus("CPU time per call", "control-plane", cpu, " µs"),
			versus("Memory", "control-plane", memory, " MB"),
			versus("p99 of a write during a flood of lists", "control-plane-flood", p99, " ms"),
			versus("Memory during that flood", "control-plane-flood", memory, " MB"),
		}},
		"kubernetes": {head: "Measure | etcd | Standalone", lines: []line{
			standaloneVersus("CPU time per call", "control-plane-300", cpu, " µs"),
			standaloneVersus("Median latency of a list", "control-plane-300", "list_ms", " ms"),
			standaloneVersus("`kubectl get` at the leader", "kubectl-get-leader", "p50_ms", " ms"),
			standaloneVersus("`kubectl get` at a follower", "kubectl-get-follower", "p50_ms", " ms"),
		}},
		"other-calls": otherCalls(),
		"idle": {head: systems, lines: []line{
			versus("CPU time per second", "light-watch", "cpu_ms_per_s", " ms"),
			versus("Traffic between servers", "light-watch", "peer_kb_per_s", " kB/s"),
		}},
		"cheap-disk": {head: "Measure | etcd | Standalone", lines: []line{
			onCheapDisk("5 puts a second: flushes", "5", "flushes_per_s", ""),
			onCheapDisk("5 puts a second: data written", "5", "volume_kb_per_s", " kB"),
			onCheapDisk("5 puts a second: p99", "5", p99, " ms"),
			onCheapDisk("30 puts a second: flushes", "30", "flushes_per_s", ""),
			onCheapDisk("30 puts a second: data written", "30", "volume_kb_per_s", " kB"),
			onCheapDisk("150 puts a second: median latency", "150", "p50_ms", " ms"),
		}},
		"faults": {head: systems, lines: []line{
			versus("Calls and events over 100 ms, with a slow leader", "sick-disk", "bad_percent", "%"),
			versus("Start after `kill -9`, with 1 GB", "large", "start_ms", " ms"),
			versus("Start after a clean stop, with 1 GB", "large", "clean_start_ms", " ms"),
		}},
		"dev": {head: "First start | etcd | `holdfast dev`", lines: []line{
			firstStart("One member", "dev-start-one"),
			firstStart("Three members", "dev-start"),
		}},
		"gc": {head: "Standalone | Default | `GOGC=33`", lines: []line{
			withSmallHeap("Memory after 100,000 puts", memory, " MB"),
			withSmallHeap("CPU time per put", cpu, " µs"),
		}},
		"recovery": {head: "Measure | Result", lines: []line{
			alone("Longest time until a backup has an acknowledged put", series{"backup", standalone, "lag_ms"}, " ms"),
			alone("Pause in writes at a cutover with 100,000 keys", series{"cutover", standalone, "gap_ms"}, " ms"),
			alone("p99 of a standby's lag", series{"standby", standalone, "lag_p99_ms"}, " ms"),
			alone("Forced promotion, until the first write", series{"standby", standalone, "promote_s"}, " s"),
			alone("Peak memory of `standby run`", series{"standby", standalone, "copier_mb"}, " MB"),
			alone("Undo of 100,000 deleted keys of 1 kB", series{"undo", standalone, "command_s"}, " s"),
			alone("Peak memory of that undo", series{"undo", standalone, "command_mb"}, " MB"),
		}},
		"tracing": {head: "Measure | As shipped | Sample ratio 0.01 | Sample ratio 1", ratiosOnly: true, lines: []line{{
			label: "Puts per second",
			cells: []cell{
				{series{"put-shipped", compose, rate}, series{"put-1000-equal", compose, rate}},
				{series{"put-traced", compose, rate}, series{"put-1000", compose, rate}},
				{series{"put-traced-all", compose, rate}, series{"put-1000", compose, rate}},
			},
		}}},
		"scaling": {head: "Per second | 1 proxy | 2 | 4 | 8", lines: []line{
			scaled("Events delivered", "events"),
			scaled("Keepalives", "keepalives"),
			scaled("Equal lists of 1 MB", "lists"),
		}},
		"reads": {head: "CPU time | Result", lines: []line{
			alone("Of all processes, per shared list of 1 MB", series{"list-fleet", split, cpu}, " µs"),
			alone("Of all processes, per unshared list of 10 MB", series{"list-distinct", split, cpu}, " µs"),
			alone("The nodes' part of the latter", series{"list-distinct", split, "nodes_cpu_us_per_op"}, " µs"),
		}},
		"watches": {head: "Cost | Result", lines: []line{
			alone("M: memory of an idle stream with one watch", series{"idle-streams", split, "bytes_each"}, " bytes"),
			alone("Memory of each further watch on a stream", series{"idle-watches", split, "bytes_each"}, " bytes"),
			alone("E: CPU time per event and watch, with eight proxies", series{"scale-events-8", split, cpu}, " µs"),
		}},
	}
}

// versus compares both shapes, and any further systems, with etcd.
func versus(label, row, field, unit string, further ...string) line {
	base := series{strings.TrimSuffix(row, "-compressed"), etcd, field} // etcd has no compression
	cells := []cell{{value: base}}
	for _, system := range append([]string{standalone, split}, further...) {
		cells = append(cells, cell{series{asShipped(row, system), system, field}, base})
	}
	return line{label: label, unit: unit, cells: cells}
}

// asShipped returns the row that has a system's default settings. Only Compose traces by default.
func asShipped(row, system string) string {
	if system != compose {
		return row
	}
	call, _, _ := strings.Cut(row, "-")
	return call + "-shipped"
}

// standaloneVersus compares standalone members with etcd.
func standaloneVersus(label, row, field, unit string) line {
	base := series{row, etcd, field}
	return line{label: label, unit: unit, cells: []cell{{value: base}, {series{row, standalone, field}, base}}}
}

// firstStart compares holdfast dev with a new cluster of etcd.
func firstStart(label, row string) line { return standaloneVersus(label, row, "start_ms", " ms") }

// onCheapDisk compares standalone members with etcd, at a number of puts per second.
func onCheapDisk(label, perSecond, field, unit string) line {
	return standaloneVersus(label, "cheap-disk-"+perSecond, field, unit)
}

// withSmallHeap shows what GOGC=33 changes for standalone members.
func withSmallHeap(label, field, unit string) line {
	base := series{"put-1000-equal", standalone, field}
	small := series{"put-small-heap", standalone, field}
	return line{label: label, unit: unit, cells: []cell{{value: base}, {small, base}}}
}

// alone shows a figure that etcd has no equivalent of.
func alone(label string, s series, unit string) line {
	return line{label: label, unit: unit, cells: []cell{{value: s}}}
}

// across compares the rates of rows on one system with the first of them.
func across(label, system string, rows ...string) line {
	base := series{rows[0], system, rate}
	cells := []cell{{value: base}}
	for _, row := range rows[1:] {
		cells = append(cells, cell{series{row, system, rate}, base})
	}
	return line{label: label, cells: cells}
}

// scaled compares the rates of one kind of work with 1, 2, 4 and 8 proxies.
func scaled(label, work string) line {
	var rows []string
	for proxies := 1; proxies <= 8; proxies *= 2 {
		rows = append(rows, fmt.Sprintf("scale-%s-%d", work, proxies))
	}
	return across(label, split, rows...)
}
