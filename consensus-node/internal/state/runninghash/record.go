package runninghash

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

const (
	// marksMax keeps the stored row small enough to share a page with the other small buckets.
	marksMax = 32
	// recentMax is how many sums are remembered. It covers the entries of one comparison interval under load.
	recentMax = 8192
	// bootstrapTerm is the term of the entries that each initial member writes from its own flags.
	bootstrapTerm = 1
)

// The rows of schema.OwnMeta. The head is the index and the sum, big-endian; the marks are a peerv1.History.
const (
	headKey  = dbformat.RunningHashPrefix
	marksKey = dbformat.RunningHashPrefix + "_marks"
	// headBytes is the length of the head.
	headBytes = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Record is what one member has applied.
type Record struct {
	stored     *peerv1.History // replaced, never modified
	unsaved    bool            // the database does not have stored yet
	index      uint64
	term       uint64
	recent     []uint64 // the sums from recentFrom to index, each at its index modulo recentMax
	recentFrom uint64
}

// Rows calls fn for each row of a bucket.
type Rows func(bucket string, fn func(key, value []byte) error) error

// Load returns the stored record of the database whose state is given, or a new one. It returns the errors of rows.
func Load(rows Rows, state *apply.View) (*Record, error) {
	r := &Record{stored: &peerv1.History{}, index: state.Index, term: state.Term, recent: make([]uint64, recentMax), recentFrom: state.Index}
	var hasHead, hasMarks bool
	err := rows(schema.OwnMeta, func(key, value []byte) error {
		switch {
		case string(key) == marksKey:
			hasMarks = r.stored.UnmarshalVT(value) == nil && len(r.stored.GetMarks()) > 0
		case string(key) == headKey && len(value) == headBytes:
			hasHead = binary.BigEndian.Uint64(value) == state.Index // an earlier release applies entries and leaves the row
			r.recent[r.index%recentMax] = binary.BigEndian.Uint64(value[headBytes/2:])
		}
		return nil
	})
	if !hasHead || !hasMarks {
		r.recent[r.index%recentMax], r.unsaved = 0, true
		r.stored = &peerv1.History{Base: r.index, Marks: []*peerv1.HistoryPoint{{Index: r.index, Term: r.term}}}
		if r.index == 0 {
			r.stored.Origin = peerv1.Origin_ORIGIN_EMPTY
		} else if state.GenerationPending() {
			r.stored.Origin = peerv1.Origin_ORIGIN_RESTORED
		}
	}
	return r, err
}

// Add records the next entry, given its data, the revision after it and its result. It appends the rows that
// store the record to the result's batch.
func (r *Record) Add(data []byte, revision int64, result *apply.Result) {
	batch := &result.Batch
	sum := r.recent[r.index%recentMax] + digest(data, revision, batch)
	r.index, r.term = batch.Index, batch.Term
	r.recent[r.index%recentMax] = sum
	if marks := r.stored.GetMarks(); len(marks) < 2 || marks[len(marks)-2].GetTerm() != r.term {
		marks = append(slices.Clip(marks[max(0, len(marks)+1-marksMax):]), &peerv1.HistoryPoint{Index: r.index, Term: r.term, Sum: sum})
		r.stored, r.unsaved = &peerv1.History{Base: r.stored.GetBase(), Marks: marks, Origin: r.Origin()}, true
	}
	if result.Forced {
		r.stored, r.unsaved = &peerv1.History{Base: r.stored.GetBase(), Marks: r.stored.GetMarks(), Origin: peerv1.Origin_ORIGIN_FORCED}, true
	}
	if r.unsaved {
		row, _ := r.stored.MarshalVT() // cannot fail
		batch.Put(schema.OwnMeta, []byte(marksKey), row)
		r.unsaved = false
	}
	row := append(make([]byte, 0, len(headKey)+headBytes), headKey...)
	row = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(row, r.index), sum)
	batch.Put(schema.OwnMeta, row[:len(headKey)], row[len(headKey):])
}

// digest is stored and compared between releases, so it must never change.
func digest(data []byte, revision int64, batch *dbformat.Batch) (sum uint64) {
	var entry, written uint32
	if batch.Term != bootstrapTerm { // the initial members need not agree on each other's names
		entry = crc32.Checksum(data, castagnoli)
	}
	for _, kv := range batch.Encoded {
		written = crc32.Update(written, castagnoli, kv)
	}
	for _, word := range [...]uint64{batch.Index, batch.Term, uint64(revision), uint64(entry)<<32 | uint64(written)} {
		sum = (sum ^ word) * 0x9e3779b97f4a7c15
		sum ^= sum >> 29
	}
	return sum
}

// Origin returns how the generation began.
func (r *Record) Origin() peerv1.Origin { return r.stored.GetOrigin() }

// Report describes the record as of a recent index, with the sums that it remembers of the asked indexes.
func (r *Record) Report(head uint64, asked []uint64) *peerv1.History {
	report := &peerv1.History{Base: r.stored.GetBase(), Origin: r.Origin()}
	sum, known := r.sumAt(head)
	if !known {
		return report
	}
	report.Head = &peerv1.HistoryPoint{Index: head, Sum: sum}
	report.Marks = slices.DeleteFunc(slices.Clone(r.stored.GetMarks()), func(mark *peerv1.HistoryPoint) bool { return mark.GetIndex() > head })
	for _, index := range asked {
		if sum, known := r.sumAt(index); known && index <= head {
			report.Points = append(report.Points, &peerv1.HistoryPoint{Index: index, Sum: sum})
		}
	}
	return report
}

func (r *Record) sumAt(index uint64) (sum uint64, known bool) {
	if index >= r.recentFrom && index <= r.index && r.index-index < recentMax {
		return r.recent[index%recentMax], true
	}
	for _, mark := range r.stored.GetMarks() {
		if mark.GetIndex() == index {
			return mark.GetSum(), true
		}
	}
	return 0, index == r.stored.GetBase()
}
