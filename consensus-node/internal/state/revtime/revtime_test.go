package revtime

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
)

// database applies the rows of batches.
type database map[string][]byte

func (d database) apply(change func(*dbformat.Batch)) {
	var batch dbformat.Batch
	change(&batch)
	for _, row := range batch.Rows {
		if d[string(row.Key)] = row.Value; row.Delete {
			delete(d, string(row.Key))
		}
	}
}

func (d database) load(t *testing.T) *Map {
	t.Helper()
	m, err := Load(func(_ string, fn func(key, value []byte) error) error {
		for _, key := range slices.Sorted(maps.Keys(d)) {
			require.NoError(t, fn([]byte(key), d[key]))
		}
		return nil
	})
	require.NoError(t, err)
	return &m
}

func timeOf(v View, revision int64) string {
	t := v.TimeOf(revision)
	if t.GetUncertain() {
		return fmt.Sprintf("%d? %d to %d", t.GetUnixMs(), t.GetEarliestUnixMs(), t.GetLatestUnixMs())
	}
	return fmt.Sprint(t.GetUnixMs())
}

func revisionAt(v View, unixMs, head int64) string {
	lowest, highest, certain := v.RevisionAt(unixMs, head)
	if !certain {
		return fmt.Sprintf("%d to %d?", lowest, highest)
	}
	return fmt.Sprint(lowest)
}

// sample has the revisions 2 to 12. 7 and 8 have no time, and 10 to 11 only a bound.
func sample(t *testing.T) (*Map, database) {
	t.Helper()
	m, d := &Map{}, database{"history": {1}, "history_marks": {2}, rowPrefix + "\x00\x00\x00\x00\x00\x00\x00\x01": {0x80}}
	d.apply(func(b *dbformat.Batch) {
		m.Reached(1, Stamp{UnixMs: 5_000}, b)
		m.Add(2, 2, Stamp{UnixMs: 10_100}, b)
		m.Add(3, 4, Stamp{UnixMs: 10_500}, b)
		m.Add(5, 5, Stamp{UnixMs: 10_900}, b)
		m.Reached(5, Stamp{UnixMs: 15_000}, b)
		m.Add(6, 6, Stamp{UnixMs: 20_000}, b)
		m.Add(9, 9, Stamp{UnixMs: 30_000}, b)
		m.Reached(11, Stamp{UnixMs: 40_000}, b)
		m.Reached(11, Stamp{UnixMs: 40_100}, b)
		m.Add(12, 12, Stamp{UnixMs: 40_200}, b)
	})
	require.Len(t, d, 3+5, "one row for each second with writes, and one for the bound")
	require.Equal(t, m, d.load(t))
	return m, d
}

func TestTimesAndRevisions(t *testing.T) {
	m, _ := sample(t)
	v := m.View(Stamp{UnixMs: 60_000})
	for revision, want := range map[int64]string{
		2: "10100", 4: "10100", 5: "10900", 6: "20000", 7: "0? 20000 to 30000", 9: "30000",
		10: "0? 30000 to 40000", 11: "0? 30000 to 40000", 12: "40200", 13: "0? 40200 to 0",
	} {
		require.Equal(t, want, timeOf(v, revision), "revision %d", revision)
	}
	for unixMs, want := range map[int64]string{
		0: "1", 10_099: "1", 10_100: "2", 10_899: "2", 10_900: "5", 19_999: "5", 25_000: "6 to 8?",
		35_000: "9 to 11?", 40_100: "11", 50_000: "12 to 13?", 60_000: "13",
	} {
		require.Equal(t, want, revisionAt(v, unixMs, 13), "at %d", unixMs)
	}
	require.Equal(t, "9", revisionAt(v, 50_000, 9), "the Map is ahead of the reader")
	empty := new(Map).View(Stamp{UnixMs: 60_000})
	require.Equal(t, "0? 0 to 0", timeOf(empty, 2))
	require.Equal(t, "1 to 7?", revisionAt(empty, 50_000, 7))
}

func TestJumpsMakeTimesUncertain(t *testing.T) {
	var m Map
	m.Add(2, 2, Stamp{UnixMs: 100_000}, &dbformat.Batch{})
	m.Add(3, 3, Stamp{UnixMs: 60_000, JumpsMs: -50_000}, &dbformat.Batch{})
	behind := m.View(Stamp{UnixMs: 70_000, JumpsMs: -50_000})
	require.Equal(t, []string{"100000? 50000 to 100000", "60000"}, []string{timeOf(behind, 2), timeOf(behind, 3)})
	require.Equal(t, []string{"1", "1 to 2?", "3"}, []string{revisionAt(behind, 40_000, 3), revisionAt(behind, 55_000, 3), revisionAt(behind, 65_000, 3)})

	corrected := m.View(Stamp{UnixMs: 200_000, JumpsMs: 3})
	require.Equal(t, []string{"100000", "60000? 60000 to 110003"}, []string{timeOf(corrected, 2), timeOf(corrected, 3)})
	require.Equal(t, []string{"1", "2 to 3?"}, []string{revisionAt(corrected, 90_000, 3), revisionAt(corrected, 105_000, 3)})
}

func TestTimesOutOfOrderAreUncertain(t *testing.T) {
	var m Map
	m.Add(2, 2, Stamp{UnixMs: 10_900}, &dbformat.Batch{})
	m.Add(3, 3, Stamp{UnixMs: 10_100}, &dbformat.Batch{})
	require.Equal(t, "1 to 3?", revisionAt(m.View(Stamp{UnixMs: 20_000}), 10_500, 3))
}

func TestCompactionDropsSpans(t *testing.T) {
	m, d := sample(t)
	before := m.View(Stamp{UnixMs: 60_000})
	d.apply(func(b *dbformat.Batch) { m.Trim(6, b) })
	require.Equal(t, m, d.load(t))
	after := m.View(Stamp{UnixMs: 60_000})
	require.Equal(t, []string{"10900", "0? 0 to 20000", "20000"}, []string{timeOf(before, 5), timeOf(after, 5), timeOf(after, 6)})
	require.Equal(t, "1 to 5?", revisionAt(after, 15_000, 12))
}

func TestTheMapIsBounded(t *testing.T) {
	var m Map
	var batch dbformat.Batch
	for revision := int64(2); revision < spansMax+100; revision++ {
		batch.Rows = batch.Rows[:0]
		m.Add(revision, revision, Stamp{UnixMs: revision * secondMs}, &batch)
		m.Trim(-1, &batch)
	}
	require.Equal(t, spansMax+1, m.View(Stamp{}).len(), "one of the first hour is kept")
	batch.Rows = nil
	m.Trim(spansMax, &batch)
	require.Len(t, batch.Rows, dropsMax)
}

// A history that is not compacted may be asked for the revision of a week ago.
func TestOldRevisionsAreKnownToAnHour(t *testing.T) {
	const hour = 3600 // seconds, each of which has one revision
	const last = spansMax + 3*hour
	m, d := &Map{}, database{}
	for revision := int64(2); revision <= last; revision++ {
		d.apply(func(b *dbformat.Batch) {
			m.Add(revision, revision, Stamp{UnixMs: revision * secondMs}, b)
			m.Trim(-1, b)
		})
	}
	check := func(m *Map) {
		t.Helper()
		for _, second := range []int64{hour + 100, 2*hour + 100, last - spansMax} {
			lowest, highest, _ := m.View(Stamp{UnixMs: last * secondMs}).RevisionAt(second*secondMs, last)
			require.True(t, lowest <= second && second <= highest && highest-lowest < hour,
				"%d to %d at %d", lowest, highest, second)
		}
	}
	check(m)
	loaded, rows := d.load(t), len(d)
	d.apply(func(b *dbformat.Batch) { loaded.Trim(-1, b) })
	check(loaded)
	require.Len(t, d, rows)
	d.apply(func(b *dbformat.Batch) { loaded.Trim(last-spansMax+1, b) })
	require.Len(t, d, spansMax, "a compaction drops them too")
}

func TestClock(t *testing.T) {
	const hour = 3_600_000
	var c Clock
	require.Equal(t, Stamp{UnixMs: 9 * hour}, c.Read(9*hour, 0))

	c.Observe(Stamp{UnixMs: 10 * hour, JumpsMs: 7}, 0, false)
	require.EqualValues(t, 7, c.Read(11*hour, 0).JumpsMs, "a stamp from a backlog may be an hour old")
	require.EqualValues(t, 7-hour, c.Read(9*hour, 0).JumpsMs, "but it cannot be from the future")

	c.Observe(Stamp{UnixMs: 11 * hour, JumpsMs: 7}, 1000, true)
	c.Observe(Stamp{UnixMs: 11 * hour, JumpsMs: 7}, 60_000, true) // delayed
	require.EqualValues(t, 7, c.Read(12*hour+jumpMinMs, hour+1000).JumpsMs, "an idle hour")
	jumped := c.Read(13*hour, hour+1000)
	require.EqualValues(t, 7+hour, jumped.JumpsMs)

	c.Observe(jumped, hour+1000, true)
	require.EqualValues(t, 7+hour, c.Read(13*hour+500, hour+1500).JumpsMs, "a jump counts once")
	require.EqualValues(t, 7, c.Read(12*hour+500, hour+1500).JumpsMs, "a jump back cancels it")
}
