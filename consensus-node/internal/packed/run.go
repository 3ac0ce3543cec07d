package packed

import (
	"google.golang.org/protobuf/encoding/protowire"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Run is consecutive revisions, one at least.
type Run struct {
	first, last int64
	data        []byte
}

// First is its first revision.
func (r Run) First() int64 { return r.first }

// Last is its last revision.
func (r Run) Last() int64 { return r.last }

// Memory is what a run of a Writer keeps alive, in bytes.
func (r Run) Memory() int {
	const itself = 64 // with its place in a list that grows
	return itself + cap(r.data)
}

// Size is the length of its revisions as they are encoded, in bytes.
func (r Run) Size() int { return len(r.data) }

// After gives the part above a revision, which is below Last.
func (r Run) After(revision int64) Run {
	for ; r.first <= revision; r.first++ {
		_, n := protowire.ConsumeBytes(r.data)
		r.data = r.data[n:]
	}
	return r
}

// Within gives the longest beginning of at most bytesMax bytes, or else the first revision.
func (r Run) Within(bytesMax int) Run {
	if len(r.data) <= bytesMax {
		return r
	}
	_, end := protowire.ConsumeBytes(r.data)
	for r.last = r.first; end < len(r.data); r.last++ {
		_, n := protowire.ConsumeBytes(r.data[end:])
		if end+n > bytesMax {
			break
		}
		end += n
	}
	r.data = r.data[:end]
	return r
}

// Decode gives the revisions of runs as messages, in four allocations for all.
func Decode(runs ...Run) []*feedv1.Revision {
	var revisions, events int
	for _, r := range runs {
		r.each(func(body []byte) {
			revisions++
			events += countEvents(body)
		})
	}
	if revisions == 0 {
		return nil
	}
	d := decoder{events: make([]feedv1.Event, events), pointers: make([]*feedv1.Event, events)}
	all, list := make([]feedv1.Revision, revisions), make([]*feedv1.Revision, 0, revisions)
	for _, r := range runs {
		r.each(func(body []byte) { list = append(list, d.revision(&all[len(list)], body)) })
	}
	return list
}

// each calls fn with each encoded revision.
func (r Run) each(fn func(body []byte)) {
	for data := r.data; len(data) > 0; {
		body, n := protowire.ConsumeBytes(data)
		fn(body)
		data = data[n:]
	}
}

func countEvents(revision []byte) (events int) {
	for len(revision) > 0 {
		var tag byte
		if tag, _, _, revision = next(revision); tag == tagEvent {
			events++
		}
	}
	return events
}

// next takes the first field off a message: a number, or bytes.
func next(message []byte) (tag byte, number int64, bytes, rest []byte) {
	tag = message[0]
	v, n := protowire.ConsumeVarint(message[1:])
	rest = message[1+n:]
	if _, kind := protowire.DecodeTag(uint64(tag)); kind == protowire.VarintType {
		return tag, int64(v), nil, rest
	}
	return tag, 0, rest[:v:v], rest[v:]
}

// decoder has the memory for the events that are still to come.
type decoder struct {
	events   []feedv1.Event
	pointers []*feedv1.Event
}

func (d *decoder) revision(r *feedv1.Revision, body []byte) *feedv1.Revision {
	n := 0
	for len(body) > 0 {
		tag, number, bytes, rest := next(body)
		switch body = rest; tag {
		case tagRevision:
			r.Revision = number
		case tagSpan:
			r.SpanContext = bytes
		case tagEvent:
			d.pointers[n] = decodeEvent(&d.events[n], bytes)
			n++
		}
	}
	r.Events = d.pointers[:n:n]
	d.events, d.pointers = d.events[n:], d.pointers[n:]
	return r
}

func decodeEvent(e *feedv1.Event, body []byte) *feedv1.Event {
	for len(body) > 0 {
		tag, number, bytes, rest := next(body)
		switch body = rest; tag {
		case tagKey:
			e.Key = bytes
		case tagDeleted:
			e.Deleted = true
		case tagKV:
			e.Kv = bytes
		case tagPreviousMod:
			e.PreviousModRevision = number
		case tagPreviousKV:
			e.PreviousKv = bytes
		}
	}
	return e
}
