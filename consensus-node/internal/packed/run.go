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

// UpTo gives the part up to a revision, which is not below First.
func (r Run) UpTo(revision int64) Run {
	if revision < r.last {
		r.data, r.last = r.data[:len(r.data)-r.After(revision).Size()], revision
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
func Decode(runs ...Run) []*feedv1.Revision { return Select(nil, runs...) }

// Select is Decode for the events whose keys are wanted, and the revisions that have any; nil wants all. Others take no memory.
func Select(wants func(key []byte) bool, runs ...Run) []*feedv1.Revision {
	d := decoder{wants: wants}
	var revisions, events int
	for _, r := range runs {
		r.each(func(body []byte) {
			n := d.count(body)
			revisions, events = revisions+min(n, 1), events+n
		})
	}
	if revisions == 0 {
		return nil
	}
	d.revisions, d.list = make([]feedv1.Revision, revisions), make([]*feedv1.Revision, 0, revisions)
	d.events, d.pointers = make([]feedv1.Event, events), make([]*feedv1.Event, events)
	for _, r := range runs {
		r.each(d.revision)
	}
	return d.list
}

// each calls fn with each encoded revision.
func (r Run) each(fn func(body []byte)) {
	for data := r.data; len(data) > 0; {
		body, n := protowire.ConsumeBytes(data)
		fn(body)
		data = data[n:]
	}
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

// decoder has the memory for all revisions, and for the events that are still to come.
type decoder struct {
	wants     func(key []byte) bool
	revisions []feedv1.Revision
	list      []*feedv1.Revision
	events    []feedv1.Event
	pointers  []*feedv1.Event
}

// wanted tells whether a field of a revision is an event to decode. Its key comes first.
func (d *decoder) wanted(tag byte, event []byte) bool {
	if tag != tagEvent || d.wants == nil {
		return tag == tagEvent
	}
	_, _, key, _ := next(event)
	return d.wants(key)
}

// count is how many events of a revision are wanted.
func (d *decoder) count(body []byte) (events int) {
	for len(body) > 0 {
		tag, _, bytes, rest := next(body)
		if body = rest; d.wanted(tag, bytes) {
			events++
		}
	}
	return events
}

// revision adds a revision to the list, if any of its events is wanted.
func (d *decoder) revision(body []byte) {
	var revision int64
	var span []byte
	n := 0
	for len(body) > 0 {
		tag, number, bytes, rest := next(body)
		switch body = rest; {
		case tag == tagRevision:
			revision = number
		case tag == tagSpan:
			span = bytes
		case d.wanted(tag, bytes):
			d.pointers[n] = decodeEvent(&d.events[n], bytes)
			n++
		}
	}
	if n == 0 {
		return
	}
	r := &d.revisions[len(d.list)]
	r.Revision, r.SpanContext, r.Events = revision, span, d.pointers[:n:n]
	d.list, d.events, d.pointers = append(d.list, r), d.events[n:], d.pointers[n:]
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
