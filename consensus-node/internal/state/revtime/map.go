package revtime

import (
	"bytes"
	"encoding/binary"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

const (
	// spansMax limits the Map to three days of continuous writes. Of older spans it keeps one for each hour.
	spansMax = 1 << 18
	// hourlyMax limits those to seven years.
	hourlyMax = 1 << 16
	hourMs    = 3600 * secondMs
	// dropsMax limits the rows that one entry deletes. Later entries delete the rest.
	dropsMax = 1024
	// rowPrefix begins the key of a span's row in schema.OwnMeta. Releases since 0.4 leave keys that begin with
	// dbformat.RunningHashPrefix out of their hash of the database.
	rowPrefix = dbformat.RunningHashPrefix + "_t"
	keyBytes  = len(rowPrefix) + 8
	// secondMs is the resolution of the Map.
	secondMs = 1000
	// emptyRevision is the revision of a new store.
	emptyRevision = 1
)

// span is a run of revisions that were written within one second of the wall clock.
type span struct {
	first, last     int64 // revisions
	firstMs, lastMs int64 // their times
	jumpsMs         int64
	// bound is set if the span has one revision, and only says that the store was at that revision at its time.
	bound bool
}

// key returns the key of the span's row, with spare capacity for the value.
func (s span) key() []byte {
	const usualValueBytes = 16
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, keyBytes+usualValueBytes), rowPrefix...), uint64(s.first))
}

func (s span) put(batch *dbformat.Batch) {
	row := s.key()
	count := s.last - s.first + 1
	if s.bound {
		count = 0
	}
	for _, n := range [...]int64{count, s.firstMs, s.lastMs - s.firstMs, s.jumpsMs} {
		row = binary.AppendVarint(row, n)
	}
	batch.Put(schema.OwnMeta, row[:keyBytes:keyBytes], row[keyBytes:])
}

// parseSpan returns false if the row is not a span. It ignores further numbers, which a later release may add.
func parseSpan(key, value []byte) (span, bool) {
	if len(key) != keyBytes || !bytes.HasPrefix(key, []byte(rowPrefix)) {
		return span{}, false
	}
	var numbers [4]int64
	for i := range numbers {
		n, size := binary.Varint(value)
		if size <= 0 {
			return span{}, false
		}
		numbers[i], value = n, value[size:]
	}
	first := int64(binary.BigEndian.Uint64(key[len(rowPrefix):]))
	return span{
		first: first, last: first + max(numbers[0]-1, 0), bound: numbers[0] == 0,
		firstMs: numbers[1], lastMs: numbers[1] + numbers[2], jumpsMs: numbers[3],
	}, true
}

// Map holds the times of a member's revisions. The zero Map is empty.
type Map struct {
	// hourly and older are in revision order. They are only appended to, because Views share the arrays.
	hourly, older []span
	newest        span // zero if the Map is empty
}

// Load reads the Map of a database. rows calls its argument for each row of a bucket, in key order, and Load returns
// its errors.
func Load(rows func(bucket string, fn func(key, value []byte) error) error) (Map, error) {
	var m Map
	err := rows(schema.OwnMeta, func(key, value []byte) error {
		if s, ok := parseSpan(key, value); ok {
			m.push(s)
		}
		return nil
	})
	return m, err
}

func (m *Map) push(s span) {
	if m.newest != (span{}) {
		m.older = append(m.older, m.newest)
	}
	m.newest = s
}

// Last returns the stamp of the newest revision that has one.
func (m *Map) Last() Stamp { return Stamp{UnixMs: m.newest.lastMs, JumpsMs: m.newest.jumpsMs} }

// Add records that one entry wrote the revisions from first to last, and appends the changed row to its batch.
func (m *Map) Add(first, last int64, at Stamp, batch *dbformat.Batch) {
	s := &m.newest
	sameSecond := at.JumpsMs == s.jumpsMs && at.UnixMs >= s.lastMs && at.UnixMs/secondMs == s.firstMs/secondMs
	if sameSecond && first == s.last+1 && !s.bound {
		s.last, s.lastMs = last, at.UnixMs
	} else {
		m.push(span{first: first, last: last, firstMs: at.UnixMs, lastMs: at.UnixMs, jumpsMs: at.JumpsMs})
	}
	s.put(batch)
}

// Reached records that the store was at a revision when an entry wrote none. If the revision has no time, that bounds
// it, and Reached appends a row to the entry's batch.
func (m *Map) Reached(revision int64, at Stamp, batch *dbformat.Batch) {
	if revision > max(m.newest.last, emptyRevision) {
		m.push(span{first: revision, last: revision, firstMs: at.UnixMs, lastMs: at.UnixMs, jumpsMs: at.JumpsMs, bound: true})
		m.newest.put(batch)
	}
}

// Trim drops spans that end before the compact revision or exceed the limits, and appends their deletion to the batch.
func (m *Map) Trim(compact int64, batch *dbformat.Batch) {
	for range dropsMax {
		if len(m.hourly) > 0 && (m.hourly[0].last < compact || len(m.hourly) > hourlyMax) {
			batch.Remove(schema.OwnMeta, m.hourly[0].key())
			m.hourly = m.hourly[1:]
			continue
		}
		if len(m.older) == 0 || m.older[0].last >= compact && len(m.older) < spansMax {
			return
		}
		s := m.older[0]
		m.older = m.older[1:]
		firstOfHour := len(m.hourly) == 0 || m.hourly[len(m.hourly)-1].firstMs/hourMs != s.firstMs/hourMs
		if s.last >= compact && firstOfHour {
			m.hourly = append(m.hourly, s)
		} else {
			batch.Remove(schema.OwnMeta, s.key())
		}
	}
}

// View returns the Map as it is, for a reader whose clock reads now.
func (m *Map) View(now Stamp) View {
	return View{hourly: m.hourly, older: m.older, newest: m.newest, now: now}
}
