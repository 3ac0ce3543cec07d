package main

import (
	"encoding/json"
	"fmt"
	"io"
	"time"
)

// result is one measurement and one line of the results file.
type result struct {
	Row     string  `json:"row"`
	Base    string  `json:"base,omitempty"` // baseline row on the same system
	System  string  `json:"system"`
	Run     int     `json:"run"` // from 1
	OpsPerS float64 `json:"ops_per_s"`
	P50Ms   float64 `json:"p50_ms"`
	P99Ms   float64 `json:"p99_ms"`
	// CommitP99Ms is the p99 of the operations during which a node's database was written.
	CommitP99Ms float64 `json:"commit_p99_ms,omitempty"`
	// EndpointP50Ms and EndpointP99Ms are the p50 and p99 per endpoint, if the load reports
	// endpoints.
	EndpointP50Ms []float64 `json:"endpoint_p50_ms,omitempty"`
	EndpointP99Ms []float64 `json:"endpoint_p99_ms,omitempty"`
	CPUUsPerOp    float64   `json:"cpu_us_per_op"`          // all processes of the system
	RSSMB         float64   `json:"rss_mb"`                 // the sum of their peaks
	AnonymousMB   float64   `json:"anonymous_mb,omitempty"` // at the end of the measurement
	// DiskBytesPerOp is what all processes wrote to disk, and PeerBytesPerOp what they sent each other in a relayed row.
	DiskBytesPerOp float64 `json:"disk_bytes_per_op,omitempty"`
	PeerBytesPerOp float64 `json:"peer_bytes_per_op,omitempty"`
	// ServerCPU and LoadCPU are the shares of one CPU used by the system and the load generator.
	ServerCPU float64 `json:"server_cpu"`
	LoadCPU   float64 `json:"load_cpu"`
	// OthersCPU is the share of the servers' CPU used by other programs.
	OthersCPU float64 `json:"others_cpu"`
	// GapMs and GapMedianMs are the maximum and median, over a run's failovers, of the longest time
	// between two acknowledged writes. They are zero for rows that measure no gaps.
	GapMs       float64 `json:"gap_ms,omitempty"`
	GapMedianMs float64 `json:"gap_median_ms,omitempty"`
	// QuietP99Ms is the p99 of the same load before a maintenance operation, and XQuiet is the
	// factor by which the p99 grew.
	QuietP99Ms float64 `json:"quiet_p99_ms,omitempty"`
	XQuiet     float64 `json:"x_quiet,omitempty"`
	// WorkS is the duration of the operation in seconds, or the mean if it was repeated.
	WorkS float64 `json:"work_s,omitempty"`
	// LoginsPerS is the rate of answered logins during a login storm.
	LoginsPerS float64 `json:"logins_per_s,omitempty"`
	// BytesEach is the growth in resident memory of all processes per item that the load created.
	BytesEach float64 `json:"bytes_each,omitempty"`
	// LimitMiB is the least memory limit of each process under which the row has succeeded.
	LimitMiB int `json:"limit_mib,omitempty"`
	// LoadedMB is the memory of all processes with the data loaded. StartMs is the time from a
	// killed node's restart to its first response, and StartedMB is its peak memory during startup.
	LoadedMB  float64 `json:"loaded_mb,omitempty"`
	StartMs   float64 `json:"start_ms,omitempty"`
	StartedMB float64 `json:"started_mb,omitempty"`
	backupFigures
	standbyFigures
	commandFigures
	largeFigures
	storedFigures
	trafficFigures
	faultFigures
	lightFigures
	linkFigures
	loneFigures
	volumeFigures
	// NodesUsPerOp is CPUUsPerOp for the consensus nodes alone. It is set only for the split
	// system.
	NodesUsPerOp float64 `json:"nodes_cpu_us_per_op,omitempty"`
	// FollowersUsPerOp excludes the busiest node. Under puts, followers receive only log entries
	// regardless of watches, so a difference between rows is the cost of sharing the machine.
	FollowersUsPerOp float64   `json:"followers_cpu_us_per_op,omitempty"`
	Connections      int       `json:"connections"`
	Seconds          float64   `json:"seconds"`
	Time             time.Time `json:"time"`

	sameOnEtcd bool // etcd's results for Base also hold for Row
}

// onlyStart reports whether the result is that of a first start, which has no load.
func (r result) onlyStart() bool { return r.OpsPerS == 0 && r.StartMs > 0 }

// loadLimit is the CPU share at which the load generator counts as the bottleneck.
const loadLimit = 0.9

// loadLimited reports whether throughput and latency reflect the load generator rather than the
// system.
func (r result) loadLimited() bool { return r.LoadCPU >= loadLimit }

// othersLimit is the share of the servers' CPU at which other programs disturb a run. They affect
// throughput and latency, and also CPU time per operation, because batches get smaller and caches
// colder.
const othersLimit = 0.1

// disturbed reports whether other programs competed for the servers' CPU.
func (r result) disturbed() bool { return r.OthersCPU >= othersLimit }

// maintenanceFigures fills in the fields that only some rows have.
func (r *result) maintenanceFigures(st *stage) {
	if st.quietP99 > 0 {
		r.QuietP99Ms = milliseconds(st.quietP99)
		r.XQuiet = r.P99Ms / r.QuietP99Ms
		r.WorkS = r.Seconds / float64(len(st.spans))
	}
	r.commandFigures = st.command
	r.standbyFigures, r.loneFigures = st.standby, st.lone
	r.BytesEach, r.backupFigures, r.largeFigures, r.HighestPerS = st.bytesEach, st.backup, st.large, st.highest
	r.faultFigures, r.linkFigures, r.lightFigures, r.storedFigures = st.fault, st.links, st.light, st.stored
	r.ListMs = max(r.ListMs, milliseconds(st.meter.pagedLists.quantile(0.5)))
	if st.restarted.start > 0 {
		r.LoadedMB, r.StartedMB = float64(st.restarted.loadedBytes)/1e6, float64(st.restarted.peakBytes)/1e6
		r.StartMs = milliseconds(st.restarted.start)
	}
}

func (r result) writeLine(w io.Writer) error {
	line, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("results: %w", err)
	}
	if _, err := w.Write(append(line, '\n')); err != nil {
		return fmt.Errorf("results: %w", err)
	}
	return nil
}

func (r result) String() string {
	if r.onlyStart() {
		return fmt.Sprintf("%-24s %-10s run %d: started in %.0f ms", r.Row, r.System, r.Run, r.StartMs)
	}
	line := fmt.Sprintf("%-24s %-10s run %d: %9.0f ops/s  p50 %7.2f ms  p99 %7.2f ms  cpu %6.1f us/op  rss %6.0f MB  server cpu %3.0f%%  load cpu %3.0f%%  others %3.0f%%",
		r.Row, r.System, r.Run, r.OpsPerS, r.P50Ms, r.P99Ms, r.CPUUsPerOp, r.RSSMB, 100*r.ServerCPU, 100*r.LoadCPU, 100*r.OthersCPU)
	if r.GapMs > 0 {
		line += fmt.Sprintf("  gap %.0f ms (median %.0f ms)", r.GapMs, r.GapMedianMs)
	}
	if r.QuietP99Ms > 0 {
		line += fmt.Sprintf("  quiet p99 %.2f ms (x %.2f), the work took %.2f s", r.QuietP99Ms, r.XQuiet, r.WorkS)
	}
	if r.LoginsPerS > 0 {
		line += fmt.Sprintf("  %.1f logins/s", r.LoginsPerS)
	}
	if r.BytesEach > 0 {
		line += fmt.Sprintf("  %.0f bytes each", r.BytesEach)
	}
	if r.LimitMiB > 0 {
		line += fmt.Sprintf("  within %d MiB", r.LimitMiB)
	}
	if r.StartMs > 0 {
		line += fmt.Sprintf("  loaded %.0f MB, started in %.0f ms with %.0f MB", r.LoadedMB, r.StartMs, r.StartedMB)
	}
	line += r.commandFigures.describe()
	line += r.backupFigures.describe() + r.largeFigures.describe() + r.trafficFigures.describe() + r.linkFigures.describe() + r.faultFigures.describe()
	line += r.lightFigures.describe() + r.storedFigures.describe() + r.loneFigures.describe()
	line += r.volumeFigures.describe()
	if r.loadLimited() {
		line += "  THE LOAD WAS THE LIMIT"
	}
	return line
}
