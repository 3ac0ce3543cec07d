package changefeed

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/nocopy"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// History streams past changes. It finds the changes of a few keys through the key index. Others come from
// the in-memory ring of recent changes while it holds them, and otherwise from the MVCC history.
func (s *Source) History(request *consensusv1.HistoryRequest, stream consensusv1.Consensus_HistoryServer) error {
	if err := s.checkDatabase(stream.Context(), request); err != nil {
		return s.backend.MapError(stream.Context(), "History", err)
	}
	view, err := s.backend.Node.AtRevision(stream.Context(), request.GetUpToRevision())
	if err != nil {
		return s.backend.MapError(stream.Context(), "History", err)
	}
	head, upTo := view.KV.Revision(), request.GetUpToRevision()
	if upTo <= 0 {
		upTo = head
	}
	view.Release()
	// A stream buffers several messages, and a hub has several streams.
	h := history{source: s, stream: stream, upTo: upTo, bytesMax: s.backend.Memory.Scale(feedBytesMax), head: head, left: math.MaxInt}
	if ranges := request.GetRanges(); len(ranges) > 0 {
		h.wanted, h.useIndex = &mvcc.Ranges{}, true
		for _, r := range ranges {
			h.wanted.Add(r.GetKey(), r.GetRangeEnd())
		}
	}
	if n := int(request.GetMessageBytesMax()); n > 0 {
		h.bytesMax = min(n, h.bytesMax)
	}
	if n := request.GetBytesMax(); n > 0 {
		h.left = int(min(n, math.MaxInt))
	}
	return s.backend.MapError(stream.Context(), "History", h.run(stream.Context(), request.GetAfterRevision()))
}

// historyStepMax limits the revisions that one step scans in the store, to take about historyStep.
const historyStepMax = 500

// history is the state of one History call.
type history struct {
	source   *Source
	stream   consensusv1.Consensus_HistoryServer
	wanted   *mvcc.Ranges // nil means all keys
	useIndex bool         // try the key index; cleared once wanted turns out to match too many keys
	past     *mvcc.Past   // the index's result, or nil if it must be queried
	upTo     int64
	bytesMax int
	left     int   // the stream ends once it has sent this many more bytes
	head     int64 // the head revision after the last read
}

func (h *history) run(ctx context.Context, position int64) error {
	out := coalescer{send: h.send, bytesMax: min(h.bytesMax, coalesceBytes), from: position, to: position}
	for position < h.upTo && h.left > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		var revisions []*feedv1.Revision
		var next int64
		read := func() (covered int64, _ []*feedv1.Revision, err error) {
			revisions, next, err = h.next(position)
			return next - position, revisions, err
		}
		var err error
		if h.wanted == nil { // a hub that fills a gap in the live feed is not throttled
			_, _, err = read()
		} else {
			err = h.source.throttle.do(ctx, h, read)
		}
		if err != nil {
			return cmp.Or(out.flush(), err)
		}
		// Send without holding a read snapshot or blocking other throttled reads, because the receiver may be
		// slow.
		if err := out.add(revisions, next); err != nil {
			return err
		}
		position = next
		for _, revision := range revisions {
			h.left -= revision.SizeVT()
		}
	}
	return out.flush()
}

// readBytes returns the size limit of the next batch.
func (h *history) readBytes() int { return min(h.bytesMax, h.left) }

// next reads one batch of the revisions after revision position, and returns them with the last revision that
// it covered.
func (h *history) next(position int64) ([]*feedv1.Revision, int64, error) {
	if h.useIndex {
		if revisions, reached, ok, err := h.fromIndex(position); ok || err != nil {
			return revisions, reached, err
		}
	}
	if runs, ok := h.source.ring.Between(position, h.upTo, h.readBytes()); ok && len(runs) > 0 {
		var wants func(key []byte) bool
		if h.wanted != nil {
			wants = h.wanted.Contain
		}
		return packed.Select(wants, runs...), runs[len(runs)-1].Last(), nil
	}
	return h.fromStore(position)
}

// fromIndex reads the changes of a few keys through the key index. ok is false if there are too many keys, or
// if the history was compacted, in which case the in-memory ring of recent changes may still hold it.
func (h *history) fromIndex(position int64) (revisions []*feedv1.Revision, reached int64, ok bool, err error) {
	view, err := h.source.backend.Node.Current()
	if err != nil {
		return nil, 0, false, err
	}
	defer view.Release()
	m, until := message{bytesMax: h.readBytes()}, time.Now().Add(historyStep)
	if h.past != nil {
		reached, ok, err = m.fill(h.past, view, until)
	}
	if !ok && err == nil {
		if h.past, err = view.KV.Past(h.wanted, position+1, min(h.upTo, view.KV.Revision())); h.past == nil {
			// Give up on the index if there are too many keys. After a compaction error try it again, because
			// the read soon passes the compact revision.
			h.useIndex = err != nil
			if errors.Is(err, rpctypes.ErrGRPCCompacted) {
				err = nil
			}
			return nil, 0, false, err
		}
		reached, ok, err = m.fill(h.past, view, until)
	}
	if ok && h.past.Drained() {
		h.past = nil
	}
	return m.revisions, reached, ok, err
}

// fromStore reads one batch from the MVCC history, stopping where the in-memory ring of recent changes
// begins. Changes below the compact revision are gone. The change at that revision is kept, even if it is a
// deletion.
func (h *history) fromStore(position int64) ([]*feedv1.Revision, int64, error) {
	view, err := h.source.backend.Node.Current()
	if err != nil {
		return nil, 0, err
	}
	defer view.Release()
	last := min(h.upTo, view.KV.Revision())
	if base, _ := h.source.ring.Span(); base > position {
		last = min(last, base)
	}
	m, options := message{bytesMax: h.readBytes()}, mvcc.HistoryOptions{Match: h.wanted, ScanMax: historyStepMax}
	reached, err := view.KV.History(view.Values, position+1, last, options, func(rev int64, events []mvcc.Event) bool {
		return m.add(feedRevision(rev, events))
	})
	if errors.Is(err, rpctypes.ErrGRPCCompacted) {
		err = status.Error(codes.OutOfRange, rpctypes.ErrorDesc(rpctypes.ErrGRPCCompacted))
	}
	return m.revisions, reached, err
}

// message collects revisions up to bytesMax, but at least one.
type message struct {
	revisions       []*feedv1.Revision
	bytes, bytesMax int
}

// add appends a revision and reports whether it fit.
func (m *message) add(revision *feedv1.Revision) bool {
	size := revision.SizeVT()
	if m.bytes > 0 && m.bytes+size > m.bytesMax {
		return false
	}
	m.bytes += size
	m.revisions = append(m.revisions, revision)
	return true
}

// fill adds the next revisions of past to the message. It stops at the deadline until, but not before the
// message has one revision. reached and ok are the results of Past.Next.
func (m *message) fill(past *mvcc.Past, view *node.View, until time.Time) (reached int64, ok bool, err error) {
	reached, ok = past.Next(view.KV, func(changes []mvcc.Change) bool {
		if m.bytes > 0 && time.Now().After(until) {
			return false
		}
		var revision *feedv1.Revision
		revision, err = storedRevision(changes, view.Values)
		return err == nil && m.add(revision)
	})
	return reached, ok, err
}

// storedRevision converts one revision's changes to the feed's format, without decoding key-values.
func storedRevision(changes []mvcc.Change, values mvcc.Rows) (*feedv1.Revision, error) {
	revision := &feedv1.Revision{Revision: changes[0].Rev.Main, Events: make([]*feedv1.Event, len(changes))}
	for i, c := range changes {
		event := &feedv1.Event{Key: nocopy.Bytes(c.Key), Deleted: c.Deleted, PreviousModRevision: c.Prev.Main}
		revision.Events[i] = event
		if c.Deleted {
			event.Kv = dbformat.Encode(&mvccpb.KeyValue{Key: event.GetKey(), ModRevision: c.Rev.Main})
			continue
		}
		stored, err := mvcc.Encoded(values, c.Rev)
		if err != nil {
			return nil, err
		}
		event.Kv = bytes.Clone(stored)
	}
	return revision, nil
}

// feedRevision converts a revision scanned from the store to the feed's format.
func feedRevision(rev int64, events []mvcc.Event) *feedv1.Revision {
	revision := &feedv1.Revision{Revision: rev, Events: make([]*feedv1.Event, len(events))}
	for i, event := range events {
		revision.Events[i] = &feedv1.Event{
			Key:     bytes.Clone(event.Kv.GetKey()), // the original shares its memory with the value
			Deleted: event.Type == mvccpb.Event_DELETE, Kv: dbformat.Encode(event.Kv),
			PreviousModRevision: event.Prev.Main,
		}
	}
	return revision
}

// send sends the revisions in (from, to]. A revision larger than a message is sent in parts: one
// deletion can change any number of keys, but gRPC limits the message size.
func (h *history) send(from, to int64, revisions []*feedv1.Revision) error {
	if len(revisions) == 1 {
		if parts := splitRevision(revisions[0], h.bytesMax); len(parts) > 1 {
			for i, part := range parts {
				message := h.message(from, to, []*feedv1.Revision{part})
				message.Part, message.Parts = uint32(i+1), uint32(len(parts))
				if err := h.stream.Send(message); err != nil {
					return err
				}
			}
			return nil
		}
	}
	return h.stream.Send(h.message(from, to, revisions))
}

func (h *history) message(from, to int64, revisions []*feedv1.Revision) *feedv1.Message {
	message := h.source.ring.Cursor(h.source.publisher, h.bytesMax).Heartbeat()
	message.PreviousRevision, message.LastRevision, message.Revisions = from, to, revisions
	message.HeadRevision = max(message.GetHeadRevision(), to) // the store may briefly be ahead of the ring
	if applied := h.source.ring.Applied; applied != nil && h.wanted == nil {
		now := stage.Now()
		for _, r := range revisions {
			message.AgesNs = append(message.AgesNs, int64(now-applied.When(r.GetRevision(), now)))
		}
	}
	return message
}

// splitRevision splits a revision into parts of at most bytesMax, each with at least one event.
func splitRevision(r *feedv1.Revision, bytesMax int) (parts []*feedv1.Revision) {
	events := r.GetEvents()
	first, bytes := 0, 0
	cut := func(end int) {
		parts = append(parts, &feedv1.Revision{
			Revision: r.GetRevision(), Events: events[first:end:end], SpanContext: r.GetSpanContext(), AppliedUnixNs: r.GetAppliedUnixNs(),
		})
		first, bytes = end, 0
	}
	for i, e := range events {
		size := e.SizeVT()
		if i > first && bytes+size > bytesMax {
			cut(i)
		}
		bytes += size
	}
	cut(len(events))
	return parts
}
