package wire

import (
	"bytes"
	"sort"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protowire"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/api/protofield"
	"github.com/holdfastdb/holdfast/services/network/codec"
)

// Field numbers of mvccpb.Event and of the events field of etcdserverpb.WatchResponse.
const (
	eventType      protowire.Number = 1
	eventKv        protowire.Number = 2
	eventPrevKv    protowire.Number = 3
	responseEvents protowire.Number = 11

	eventTypeDelete = 1
)

// Events is a sequence of complete revisions, encoded once as the repeated events field of
// etcdserverpb.WatchResponse and shared by every response that carries them. It is immutable.
type Events struct {
	// Charge, if not nil, accounts for the memory. It must be set before the events are shared.
	Charge Charge

	// data is the encoding, except for the values in borrowed. Offsets refer to the complete encoding.
	data     []byte
	borrowed []borrowed
	// revisions holds each revision and its end offset, in increasing order.
	revisions []revisionEnd
	// eventEnds holds the end offset of each event, for splitting into fragments.
	eventEnds []int
	// spans holds the span contexts of sampled writes. Most batches have none.
	spans []revisionSpan
	// incomplete lists the revisions that lack a previous value. Most batches have none.
	incomplete []Incomplete
	// whole caches a response containing all the events. It is nil unless ForMany was called.
	whole *atomic.Pointer[whole]
}

// whole is an encoded response and the head that it was encoded with.
type whole struct {
	head WatchHead
	data []byte
}

type revisionEnd struct {
	revision int64
	end      int
}

type revisionSpan struct {
	revision int64
	context  []byte
}

// EncodeEvents encodes the events of revisions, which must be in increasing order. It includes
// previous values only if previous is true, and refers to those of more than copiedMax bytes instead of copying
// them. The result keeps the messages that contain them alive, and these must not be modified.
// It takes its buffer from pool, which may be nil; see Recycle.
func EncodeEvents(revisions []*feedv1.Revision, previous bool, copiedMax int, pool *codec.Pool) *Events {
	size, count := 0, 0
	for _, revision := range revisions {
		for _, event := range revision.GetEvents() {
			body := eventSize(event, previous)
			size += protowire.SizeTag(responseEvents) + protowire.SizeBytes(body)
			if value := event.GetPreviousKv(); previous && len(value) > copiedMax {
				size -= len(value)
			}
			count++
		}
	}
	e := &Events{
		data:      pool.Take(size),
		revisions: make([]revisionEnd, 0, len(revisions)),
		eventEnds: make([]int, 0, count),
	}
	for _, revision := range revisions {
		if len(revision.GetEvents()) == 0 {
			continue
		}
		for _, event := range revision.GetEvents() {
			e.data = appendEventStart(e.data, event, previous)
			if previous {
				e.appendValue(event.GetPreviousKv(), copiedMax)
			}
			e.eventEnds = append(e.eventEnds, e.end())
		}
		if previous {
			if found, certain := incomplete(revision); found {
				e.incomplete = append(e.incomplete, Incomplete{len(e.revisions), certain})
			}
		}
		e.revisions = append(e.revisions, revisionEnd{revision.GetRevision(), e.end()})
		if span := revision.GetSpanContext(); len(span) > 0 {
			e.spans = append(e.spans, revisionSpan{revision.GetRevision(), bytes.Clone(span)}) // do not retain the large source message
		}
	}
	return e
}

// Recycle gives the buffer to pool. Neither e nor a slice that it has returned may be used afterwards.
func (e *Events) Recycle(pool *codec.Pool) {
	pool.Put(new(e.data))
	e.data = nil
}

func eventSize(event *feedv1.Event, previous bool) int {
	n := protowire.SizeTag(eventKv) + protowire.SizeBytes(len(event.GetKv()))
	if event.GetDeleted() {
		n += protowire.SizeTag(eventType) + protowire.SizeVarint(eventTypeDelete)
	}
	if previous && len(event.GetPreviousKv()) > 0 {
		n += protowire.SizeTag(eventPrevKv) + protowire.SizeBytes(len(event.GetPreviousKv()))
	}
	return n
}

// appendEventStart appends an event up to the content of its previous value.
func appendEventStart(b []byte, event *feedv1.Event, previous bool) []byte {
	b = protowire.AppendTag(b, responseEvents, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(eventSize(event, previous)))
	if event.GetDeleted() {
		b = protowire.AppendTag(b, eventType, protowire.VarintType)
		b = protowire.AppendVarint(b, eventTypeDelete)
	}
	b = protowire.AppendTag(b, eventKv, protowire.BytesType)
	b = protowire.AppendBytes(b, event.GetKv())
	if previous && len(event.GetPreviousKv()) > 0 {
		b = protowire.AppendTag(b, eventPrevKv, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(len(event.GetPreviousKv())))
	}
	return b
}

// ForMany enables response caching for events that go to many streams. It must be called before e
// is shared.
func (e *Events) ForMany() { e.whole = &atomic.Pointer[whole]{} }

// Response returns the encoded response consisting of head and all the events. Most streams have a
// single watch and therefore identical heads, so after ForMany they share one cached response.
func (e *Events) Response(head *WatchHead) []byte {
	if e.whole == nil {
		return e.response(head)
	}
	w := e.whole.Load()
	if w == nil {
		w = &whole{*head, e.response(head)}
		e.whole.Store(w)
	}
	if w.head != *head {
		return e.response(head)
	}
	return w.data
}

func (e *Events) response(head *WatchHead) []byte {
	return append(head.Append(make([]byte, 0, HeadBytesMax+e.end())), e.Bytes(0, e.Len())...)
}

// WithoutPrevious returns a copy of the i-th revision without previous values. It shares the Charge of e.
func (e *Events) WithoutPrevious(i int) *Events {
	start, end := e.start(i), e.revisions[i].end
	bare := &Events{Charge: e.Charge, data: make([]byte, 0, min(end-start, len(e.data)))}
	for k := sort.SearchInts(e.eventEnds, start+1); k < len(e.eventEnds) && e.eventEnds[k] <= end; k++ {
		bare.data = appendWithout(bare.data, e.joined(start, e.eventEnds[k]), eventPrevKv)
		bare.eventEnds = append(bare.eventEnds, len(bare.data))
		start = e.eventEnds[k]
	}
	bare.revisions = []revisionEnd{{e.revisions[i].revision, len(bare.data)}}
	e.Spans(i, i+1, func(context []byte) {
		bare.spans = append(bare.spans, revisionSpan{e.revisions[i].revision, context})
	})
	return bare
}

// appendWithout appends the encoded message field to b, omitting the nested field numbered without.
func appendWithout(b, field []byte, without protowire.Number) []byte {
	number, kind, n := protowire.ConsumeTag(field)
	message, _ := protowire.ConsumeBytes(field[n:])
	var kept []byte
	for f := range protofield.All(message) { //nolint:errcheck // a malformed field ends the loop
		if f.Number != without {
			kept = append(kept, message[f.Start:f.End]...)
		}
	}
	return protowire.AppendBytes(protowire.AppendTag(b, number, kind), kept)
}

// Len returns the number of revisions.
func (e *Events) Len() int { return len(e.revisions) }

// Revision returns the number of the i-th revision.
func (e *Events) Revision(i int) int64 { return e.revisions[i].revision }

// After returns the index of the first revision above r, or Len if there is none.
func (e *Events) After(r int64) int {
	if len(e.revisions) == 0 || e.revisions[0].revision > r {
		return 0
	}
	return sort.Search(len(e.revisions), func(i int) bool { return e.revisions[i].revision > r })
}

// Bytes returns the encoded revisions at indexes [from, to). It copies them if they have borrowed values.
func (e *Events) Bytes(from, to int) []byte {
	if from >= to {
		return nil
	}
	return e.joined(e.start(from), e.revisions[to-1].end)
}

// AppendParts appends the slices that make up Bytes(from, to), which must not be empty, without copying their content.
func (e *Events) AppendParts(parts Parts, from, to int) Parts {
	return e.appendRange(parts, e.start(from), e.revisions[to-1].end)
}

// Count returns the number of events in the revisions at indexes [from, to).
func (e *Events) Count(from, to int) int {
	if from >= to || len(e.eventEnds) == len(e.revisions) { // common case: one event per revision
		return max(0, to-from)
	}
	return sort.SearchInts(e.eventEnds, e.revisions[to-1].end) - sort.SearchInts(e.eventEnds, e.start(from)+1) + 1
}

// Size returns len(e.Bytes(from, to)).
func (e *Events) Size(from, to int) int {
	if from >= to {
		return 0
	}
	return e.revisions[to-1].end - e.start(from)
}

// Split divides the i-th revision at event boundaries into fragments of at most bytesMax bytes. A
// larger event gets a fragment of its own.
func (e *Events) Split(i, bytesMax int) []Parts {
	start, end := e.start(i), e.revisions[i].end
	first := sort.SearchInts(e.eventEnds, start+1)
	var fragments []Parts
	last := start
	for k := first; k < len(e.eventEnds) && e.eventEnds[k] <= end; k++ {
		if e.eventEnds[k]-start > bytesMax && last > start {
			fragments = append(fragments, e.appendRange(nil, start, last))
			start = last
		}
		last = e.eventEnds[k]
	}
	return append(fragments, e.appendRange(nil, start, last))
}

// Spans calls yield with the span context of each sampled write in the revisions at indexes [from,
// to).
func (e *Events) Spans(from, to int, yield func(context []byte)) {
	for _, span := range e.spans {
		if from < to && span.revision >= e.revisions[from].revision && span.revision <= e.revisions[to-1].revision {
			yield(span.context)
		}
	}
}

func (e *Events) start(i int) int {
	if i == 0 {
		return 0
	}
	return e.revisions[i-1].end
}
