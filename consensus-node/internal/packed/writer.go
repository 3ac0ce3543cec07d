package packed

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"
)

// The tags of fields, of feedv1.Revision and feedv1.Event. Each is one byte.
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

// Event is what a Writer must know of a feedv1.Event to make room for it. Lengths are in bytes; 0 leaves a field out.
type Event struct {
	KeyLen, KVLen, PreviousKVLen int
	PreviousModRevision          int64
	Deleted                      bool
}

// Size is what the event takes in a revision, in bytes.
func (e Event) Size() int { return bytesSize(e.body()) }

func (e Event) body() int {
	n := bytesSize(e.KeyLen) + bytesSize(e.KVLen) + intSize(e.PreviousModRevision) + bytesSize(e.PreviousKVLen)
	if e.Deleted {
		n += intSize(1)
	}
	return n
}

// Room is where the bytes of an event go: empty slices of exactly the capacities that were asked for, which the caller fills by append.
type Room struct{ Key, KV, PreviousKV []byte }

// Writer packs consecutive revisions. The zero value is ready.
type Writer struct{ runs []Run }

// spareShare is the part of a run's length that may lie unused behind it.
const spareShare = 8

// Runs gives all that was written. Runs for which much more was expected move to memory of their size: who keeps one, or what is decoded
// of it, may count its bytes alone. Neither the Writer nor its Rooms are written to afterwards.
func (w *Writer) Runs() []Run {
	for i := range w.runs {
		if r := &w.runs[i]; cap(r.data)-len(r.data) > len(r.data)/spareShare {
			r.data = bytes.Clone(r.data)
		}
	}
	return w.runs
}

// Ahead is what a caller expects to write after a revision: at most so many more, with about so many bytes in all. It decides how much
// memory is taken at a time, and nothing else.
type Ahead struct{ Revisions, Bytes int }

// Revision begins the revision after the last, which is above 0. Its events follow, one at least, whose Sizes add up to eventBytes. span may be empty.
func (w *Writer) Revision(revision int64, span []byte, eventBytes int, ahead Ahead) {
	body := intSize(revision) + bytesSize(len(span)) + eventBytes
	size := protowire.SizeBytes(body)
	if n := len(w.runs); n == 0 || cap(w.runs[n-1].data)-len(w.runs[n-1].data) < size {
		// Those that follow are mostly like this one, but for the lengths of their numbers.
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

// Event adds an event to the revision that was begun last. Its key is not empty.
func (w *Writer) Event(e Event) (room Room) {
	r := &w.runs[len(w.runs)-1]
	r.data = appendInt(r.data, tagEvent, int64(e.body()))
	room.Key = r.field(tagKey, e.KeyLen)
	if e.Deleted {
		r.data = appendInt(r.data, tagDeleted, 1)
	}
	room.KV = r.field(tagKV, e.KVLen)
	r.data = appendInt(r.data, tagPreviousMod, e.PreviousModRevision)
	room.PreviousKV = r.field(tagPreviousKV, e.PreviousKVLen)
	return room
}

// field adds a field of n bytes, and gives the room for them.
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

func intSize(v int64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(uint64(v))
}

func bytesSize(n int) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(n)
}
