package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
)

// spread is the median, minimum and maximum of several measurements.
type spread struct{ median, least, most float64 }

// spreadOf returns the spread of values, which must not be empty. For an even count, the median is
// the mean of the two middle values.
func spreadOf(values []float64) spread {
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	median := sorted[middle]
	if len(sorted)%2 == 0 {
		median = (sorted[middle-1] + median) / 2
	}
	return spread{median, sorted[0], sorted[len(sorted)-1]}
}

// ratios compares two series of runs. It returns the ratio of the medians, and the minimum and
// maximum ratio of paired runs, which show how much the machine's speed drifted. Unpaired runs
// count only towards the medians. If there are no pairs, all values are NaN.
func ratios(ours, theirs map[int]float64) spread {
	var pairs, a, b []float64
	for run, value := range ours {
		a = append(a, value)
		if other, ok := theirs[run]; ok {
			pairs = append(pairs, value/other)
		}
	}
	for _, value := range theirs {
		b = append(b, value)
	}
	if len(pairs) == 0 {
		return spread{math.NaN(), math.NaN(), math.NaN()}
	}
	s := spreadOf(pairs)
	s.median = spreadOf(a).median / spreadOf(b).median
	return s
}

// column is one column of the table.
type column struct {
	head, form string
	of         func(result) float64
	some       bool // only some rows have a value; 0 means none
}

// columns returns the columns for which the results have values.
func columns(results []result) []column {
	all := []column{
		{"cpu us/op", "%.1f", func(r result) float64 { return r.CPUUsPerOp }, false},
		{"ops/s", "%.0f", func(r result) float64 { return r.OpsPerS }, false},
		{"p50 ms", "%.2f", func(r result) float64 { return r.P50Ms }, false},
		{"p99 ms", "%.2f", func(r result) float64 { return r.P99Ms }, false},
		{"watch_p99_ms", "%.2f", func(r result) float64 { return r.WatchP99Ms }, true},
		{"highest_per_s", "%.0f", func(r result) float64 { return float64(r.HighestPerS) }, true},
		{"lists_per_s", "%.1f", func(r result) float64 { return r.ListsPerS }, true},
		{"commit_p99_ms", "%.2f", func(r result) float64 { return r.CommitP99Ms }, true},
		{"rss MB", "%.0f", func(r result) float64 { return r.RSSMB }, false},
		{"anonymous MB", "%.0f", func(r result) float64 { return r.AnonymousMB }, true},
		{"limit_mib", "%.0f", func(r result) float64 { return float64(r.LimitMiB) }, true},
		{"disk B/op", "%.0f", func(r result) float64 { return r.DiskBytesPerOp }, true},
		{"peer B/op", "%.0f", func(r result) float64 { return r.PeerBytesPerOp }, true},
		{"database_mb", "%.1f", func(r result) float64 { return r.DatabaseMB }, true},
		{"file_mb", "%.1f", func(r result) float64 { return r.FileMB }, true},
		{"list_ms", "%.1f", func(r result) float64 { return r.ListMs }, true},
		{"nodes us/op", "%.1f", func(r result) float64 { return r.NodesUsPerOp }, true},
		{"followers us/op", "%.1f", func(r result) float64 { return r.FollowersUsPerOp }, true},
		{"gap_ms", "%.0f", func(r result) float64 { return r.GapMs }, true},
		{"gap_median_ms", "%.0f", func(r result) float64 { return r.GapMedianMs }, true},
		{"recovery_ms", "%.0f", func(r result) float64 { return r.RecoveryMs }, true},
		{"bad_percent", "%.0f", func(r result) float64 { return r.BadPercent }, true},
		{"put_ms", "%.1f", func(r result) float64 { return r.PutMs }, true},
		{"get_ms", "%.1f", func(r result) float64 { return r.GetMs }, true},
		{"event_ms", "%.1f", func(r result) float64 { return r.EventMs }, true},
		{"keepalive_ms", "%.1f", func(r result) float64 { return r.KeepAliveMs }, true},
		{"catchup_s", "%.1f", func(r result) float64 { return r.CatchUpS }, true},
		{"received_mb", "%.1f", func(r result) float64 { return r.ReceivedMB }, true},
		{"cpu_ms_per_s", "%.1f", func(r result) float64 { return r.CPUMsPerS }, true},
		{"disk_kb_per_s", "%.0f", func(r result) float64 { return r.DiskKBPerS }, true},
		{"peer_kb_per_s", "%.1f", func(r result) float64 { return r.PeerKBPerS }, true},
		{"leases_lost", "%.0f", func(r result) float64 { return countOf(r.LeasesLost) }, true},
		{"leader_changes", "%.0f", func(r result) float64 { return countOf(r.LeaderChanges) }, true},
		{"quiet_p99_ms", "%.2f", func(r result) float64 { return r.QuietP99Ms }, true},
		{"x_quiet", "%.2f", func(r result) float64 { return r.XQuiet }, true},
		{"work_s", "%.2f", func(r result) float64 { return r.WorkS }, true},
		{"logins_per_s", "%.1f", func(r result) float64 { return r.LoginsPerS }, true},
		{"bytes_each", "%.0f", func(r result) float64 { return r.BytesEach }, true},
		{"loaded_mb", "%.0f", func(r result) float64 { return r.LoadedMB }, true},
		{"start_ms", "%.0f", func(r result) float64 { return r.StartMs }, true},
		{"started_mb", "%.0f", func(r result) float64 { return r.StartedMB }, true},
		{"clean_stop_ms", "%.0f", func(r result) float64 { return r.CleanStopMs }, true},
		{"clean_start_ms", "%.0f", func(r result) float64 { return r.CleanStartMs }, true},
		{"replace_s", "%.1f", func(r result) float64 { return r.ReplaceS }, true},
		{"list_s", "%.1f", func(r result) float64 { return r.ListS }, true},
		{"compact_s", "%.1f", func(r result) float64 { return r.CompactS }, true},
		{"snapshot_s", "%.1f", func(r result) float64 { return r.SnapshotS }, true},
		{"defragment_s", "%.1f", func(r result) float64 { return r.DefragmentS }, true},
		{"lag_ms", "%.0f", func(r result) float64 { return r.LagMs }, true},
		{"lag_p99_ms", "%.0f", func(r result) float64 { return r.LagP99Ms }, true},
		{"promote_s", "%.1f", func(r result) float64 { return r.PromoteS }, true},
		{"copier_mb", "%.0f", func(r result) float64 { return r.CopierMB }, true},
		{"copied_mb", "%.0f", func(r result) float64 { return r.CopiedMB }, true},
		{"restored_per_s", "%.0f", func(r result) float64 { return r.RestoredPerS }, true},
		{"restore_mb", "%.0f", func(r result) float64 { return r.RestoreMB }, true},
		{"restore_short_mb", "%.0f", func(r result) float64 { return r.RestoreShortMB }, true},
	}
	all = append(all, loneColumns()...)
	all = append(all, volumeColumns()...)
	return slices.DeleteFunc(all, func(c column) bool { return !c.filled(results) })
}

// filled reports whether any result has a value in the column.
func (c column) filled(results []result) bool {
	return slices.ContainsFunc(results, func(r result) bool { return c.of(r) != 0 || !c.some && !r.onlyStart() })
}

// writeTable prints the medians and their spread for each row and system, each followed by the
// ratios to etcd and to the base row.
func writeTable(w io.Writer, results []result) {
	if len(results) == 0 {
		return
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprint(table, "\nrow\tsystem\truns")
	columns := columns(results)
	for _, c := range columns {
		_, _ = fmt.Fprintf(table, "\t%s", c.head)
	}
	_, _ = fmt.Fprintln(table, "\t")
	for _, g := range grouped(results) {
		g.write(table, columns)
		base := g.results[0].Base
		if g.system != etcd {
			theirs := resultsOf(results, g.row, etcd)
			if len(theirs) == 0 && g.results[0].sameOnEtcd {
				theirs = resultsOf(results, base, etcd)
			}
			g.writeRatios(table, columns, etcd, theirs)
		}
		if current, _, other := strings.Cut(g.system, "@"); other {
			g.writeRatios(table, columns, current, resultsOf(results, g.row, current))
		}
		g.writeRatios(table, columns, base, resultsOf(results, base, g.system))
	}
	_ = table.Flush()
	_, _ = fmt.Fprintln(w, "median [min..max] of the runs; x: ratio of the medians [min..max of the per-run ratios]")
}

// group holds the results of one row on one system.
type group struct {
	row, system string
	results     []result
}

// grouped groups results by row and system, in order of first appearance.
func grouped(results []result) []group {
	var out []group
	for _, r := range results {
		i := slices.IndexFunc(out, func(g group) bool { return g.row == r.Row && g.system == r.System })
		if i < 0 {
			out = append(out, group{row: r.Row, system: r.System})
			i = len(out) - 1
		}
		out[i].results = append(out[i].results, r)
	}
	return out
}

// resultsOf returns a system's results for a row, if any.
func resultsOf(results []result, row, system string) []result {
	return slices.DeleteFunc(slices.Clone(results), func(r result) bool { return r.Row != row || r.System != system })
}

func byRun(results []result, of func(result) float64) map[int]float64 {
	out := make(map[int]float64, len(results))
	for _, r := range results {
		out[r.Run] = of(r)
	}
	return out
}

// note returns caveats about the group's results.
func (g group) note() string {
	var notes []string
	if n := g.count(result.loadLimited); n > 0 {
		notes = append(notes, fmt.Sprintf("the load was the limit in %d of %d runs", n, len(g.results)))
	}
	if n := g.count(result.disturbed); n > 0 {
		notes = append(notes, fmt.Sprintf("%d of %d runs were disturbed by other programs", n, len(g.results)))
	}
	return strings.Join(notes, "; ")
}

func (g group) count(is func(result) bool) (n int) {
	for _, r := range g.results {
		if is(r) {
			n++
		}
	}
	return n
}

func (g group) write(w io.Writer, columns []column) {
	_, _ = fmt.Fprintf(w, "%s\t%s\t%d", g.row, g.system, len(g.results))
	for _, c := range columns {
		if !c.filled(g.results) {
			_, _ = fmt.Fprint(w, "\t-")
			continue
		}
		values := make([]float64, 0, len(g.results))
		for _, r := range g.results {
			values = append(values, c.of(r))
		}
		s := spreadOf(values)
		_, _ = fmt.Fprintf(w, "\t"+c.form+" ["+c.form+".."+c.form+"]", s.median, s.least, s.most)
	}
	_, _ = fmt.Fprintf(w, "\t%s\n", g.note())
}

// writeRatios prints the line that compares the group with other results, if there are any.
func (g group) writeRatios(w io.Writer, columns []column, name string, base []result) {
	if len(base) == 0 {
		return
	}
	_, _ = fmt.Fprintf(w, "  to %s\t\t", name)
	for _, c := range columns {
		if !c.filled(g.results) || !c.filled(base) {
			_, _ = fmt.Fprint(w, "\t")
			continue
		}
		s := ratios(byRun(g.results, c.of), byRun(base, c.of))
		_, _ = fmt.Fprintf(w, "\t%.2fx [%.2f..%.2f]", s.median, s.least, s.most)
	}
	_, _ = fmt.Fprintln(w, "\t")
}
