package describe

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func TestGrowthCoversAnHourOrTheTimeSinceACompaction(t *testing.T) {
	t.Parallel()
	at := func(minute, compacted int64) sample {
		return sample{at: time.Unix(60*minute, 0), bytes: 1000 * minute, revision: 10 * minute, keys: minute, compacted: compacted}
	}
	var g growth
	for minute := range int64(100) {
		g.add(at(minute, -1))
	}
	require.EqualExportedValues(t, &statusv1.Growth{PeriodMs: 3_600_000, Bytes: 60_000, Superseded: 540}, g.until(at(100, -1)))
	require.EqualExportedValues(t, &statusv1.Growth{Compacted: true}, g.until(at(100, 7)))
	g.add(at(100, 7))
	require.EqualExportedValues(t, &statusv1.Growth{PeriodMs: 60_000, Bytes: 1000, Superseded: 9, Compacted: true}, g.until(at(101, 7)))

	g.add(at(101, 7))
	bulkLoad := at(102, 7)
	bulkLoad.keys += 1000
	require.EqualValues(t, 9, g.until(bulkLoad).GetSuperseded())
}

func TestBackupRecords(t *testing.T) {
	t.Parallel()
	var b backups
	now := time.Unix(0, 0)
	for _, stopping := range []bool{false, true, false} {
		require.NoError(t, b.add(now, &statusv1.ReportRequest{Stopping: stopping}))
	}
	require.Len(t, b.list(now), 1)
	require.True(t, b.list(now)[0].GetReport().GetStopping())
	for run := range uint64(2 * backupsMax) {
		require.NoError(t, b.add(now, &statusv1.ReportRequest{Run: run}))
	}
	require.Len(t, b.list(now), backupsMax)
	require.Empty(t, b.list(now.Add(backupRetention)))
	require.Error(t, b.add(now, &statusv1.ReportRequest{Name: strings.Repeat("n", reportBytesMax)}))
}

func TestCompareInitialCluster(t *testing.T) {
	t.Parallel()
	actual := []string{"http://b:1", "http://a:1"}
	require.Empty(t, compareInitialCluster("", actual, true))
	require.Empty(t, compareInitialCluster("a=http://a:1,b=http://b:1,", actual, true))
	require.Contains(t, compareInitialCluster("a=http://a:1,c=http://c:1", actual, false),
		"(missing: http://b:1; not in the cluster: http://c:1)")
	require.Empty(t, compareInitialCluster("a=http://a:1", actual, false), "as kubeadm sets it")
	require.Contains(t, compareInitialCluster("a=http://a:1", actual, true), "(missing: http://b:1)")
}
