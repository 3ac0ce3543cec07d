package packed

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// Field tags of feedv1.Revision and feedv1.Event. Each is one byte.
const (
	tagRevision = byte(1<<3 | protowire.VarintType)
	tagEvent    = byte(2<<3 | protowire.BytesType)
	tagSpan     = byte(3<<3 | protowire.BytesType)

	tagKey         = byte(1<<3 | protowire.BytesType)
	tagDeleted     = byte(2<<3 | protowire.VarintType)
	tagKV          = byte(3<<3 | protowire.BytesType)
	tagPreviousMod = byte(4<<3 | protowire.VarintType)
	tagPreviousKV  = byte(5<<3 | protowire.BytesType)
)

// Event describes a feedv1.Event so that a Writer can reserve space for it. Lengths are in bytes;
// 0 omits the field.
type Event struct {
	KeyLen, KVLen, PreviousKVLen int
	PreviousModRevision          int64
	Deleted                      bool
}

// Size returns the encoded size of the event within a revision, in bytes.
func (e Event) Size() int { return protofield.BytesSize(e.body()) }

func (e Event) body() int {
	n := protofield.BytesSize(e.KeyLen) + protofield.BytesSize(e.KVLen) + protofield.IntSize(e.PreviousModRevision) + protofield.BytesSize(e.PreviousKVLen)
	if e.Deleted {
		n += protofield.IntSize(1)
	}
	return n
}

// Slots is the space reserved for an event: empty slices with exactly the requested capacities,
// which the caller fills with append.
type Slots struct{ Key, KV, PreviousKV []byte }

// Writer packs consecutive revisions. The zero value is ready to use.
type Writer struct{ runs []Run }

// spareShare limits a run's unused capacity to 1/spareShare of its length.
const spareShare = 8

// Runs returns everything written. Runs with too much unused capacity are copied, so that the size
// of a run is a good estimate of the memory that it or its decoded messages retain. The Writer and
// its reserved slices must not be written to afterwards.
func (w *Writer) Runs() []Run {
	for i := range w.runs {
		if r := &w.runs[i]; cap(r.data)-len(r.data) > len(r.data)/spareShare {
			r.data = bytes.Clone(r.data)
		}
	}
	return w.runs
}

// Ahead estimates what the caller will write after a revision: the maximum number of revisions and
// their approximate total size. It affects only the size of allocations.
type Ahead struct{ Revisions, Bytes int }

// Revision starts the next consecutive revision, which must be positive. The caller must then add one or more
// events whose Sizes sum to eventBytes. span is the tracing span context and may be empty.
func (w *Writer) Revision(revision int64, span []byte, eventBytes int, ahead Ahead) {
	body := protofield.IntSize(revision) + protofield.BytesSize(len(span)) + eventBytes
	size := protowire.SizeBytes(body)
	if n := len(w.runs); n == 0 || cap(w.runs[n-1].data)-len(w.runs[n-1].data) < size {
		// Later revisions are usually the same size, apart from the lengths of their varints.
		const numbers = 4
		more := min(ahead.Revisions*(size+numbers), ahead.Bytes)
		w.runs = append(w.runs, Run{first: revision, data: make([]byte, 0, size+more)})
	}
	r := &w.runs[len(w.runs)-1]
	r.last = revision
	r.data = protowire.AppendVarint(r.data, uint64(body))
	r.data = appendInt(r.data, tagRevision, revision)
	_ = append(r.field(tagSpan, len(span)), span...) // in place
}

// Event reserves space for an event in the current revision. Its key must not be empty.
func (w *Writer) Event(e Event) (slots Slots) {
	r := &w.runs[len(w.runs)-1]
	r.data = appendInt(r.data, tagEvent, int64(e.body()))
	slots.Key = r.field(tagKey, e.KeyLen)
	if e.Deleted {
		r.data = appendInt(r.data, tagDeleted, 1)
	}
	slots.KV = r.field(tagKV, e.KVLen)
	r.data = appendInt(r.data, tagPreviousMod, e.PreviousModRevision)
	slots.PreviousKV = r.field(tagPreviousKV, e.PreviousKVLen)
	return slots
}

// field appends a field of n bytes and returns an empty slice backed by those bytes.
func (r *Run) field(tag byte, n int) []byte {
	if n == 0 {
		return nil
	}
	r.data = appendInt(r.data, tag, int64(n))
	start := len(r.data)
	r.data = r.data[:start+n]
	return r.data[start : start : start+n]
}

func appendInt(b []byte, tag byte, v int64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(append(b, tag), uint64(v))
}
