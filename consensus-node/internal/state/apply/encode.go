package apply

import (
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
)

// shape returns the type and field sizes of the feed event for a write.
func shape(w *mvcc.Write, ev *mvcc.Event) packed.Event {
	e := packed.Event{Deleted: w.Tombstone, PreviousModRevision: ev.Prev.Main}
	if w.Tombstone {
		e.KeyLen, e.KVLen = len(w.Key), dbformat.DeletedSize(w.Key, w.Rev.Main)
	} else {
		e.KeyLen, e.KVLen = len(w.KV.Key), dbformat.EncodedSize(w.KV)
	}
	if ev.PrevKv != nil {
		e.PreviousKVLen = dbformat.EncodedSize(ev.PrevKv)
	}
	return e
}

// sharedPreviousBytesMax is the size of a revision's previous key-values above which the database does not share the
// feed's bytes. An unsaved write keeps its whole allocation alive, but counts only with its own size.
const sharedPreviousBytesMax = 1 << 10

// previousBytesMax is the size of a revision's previous key-values after which the feed omits them. A hub
// fetches those that a watch needs.
const previousBytesMax = 1 << 20

// publish encodes one request's changes once, as a revision of the change feed. The values for the database
// point into those same bytes, up to sharedPreviousBytesMax. eff.Writes and eff.Events are parallel slices
// with one element per change.
func (s *step) publish(eff mvcc.Effects) {
	size, previousBytes := 0, 0
	for i := range eff.Writes {
		if previousBytes > previousBytesMax {
			eff.Events[i].PrevKv = nil
		}
		e := shape(&eff.Writes[i], &eff.Events[i])
		size, previousBytes = size+e.Size(), previousBytes+e.PreviousKVLen
	}
	ahead, shared := s.ahead, previousBytes <= sharedPreviousBytesMax
	if !shared {
		ahead = packed.Ahead{} // later revisions must not share the allocation either
	}
	s.feed.Revision(eff.Revision, s.span, size, ahead)
	b := &s.res.Batch
	b.Encoded = slices.Grow(b.Encoded, len(eff.Writes))
	for i := range eff.Writes {
		w, ev := &eff.Writes[i], &eff.Events[i]
		slots := s.feed.Event(shape(w, ev))
		stored := fill(slots, w)
		if !shared {
			stored = slices.Clone(stored)
		}
		b.Encoded = append(b.Encoded, stored)
		if ev.PrevKv != nil {
			dbformat.AppendEncoded(slots.PreviousKV, ev.PrevKv)
		}
	}
}

// fill writes an event's key and key-value into the reserved space and returns the bytes to store.
func fill(slots packed.Slots, w *mvcc.Write) (stored []byte) {
	if w.Tombstone {
		_ = append(slots.Key, w.Key...) // in place
		return dbformat.FillDeleted(slots.KV, w.Key, w.Rev.Main)
	}
	_ = append(slots.Key, w.KV.Key...)
	return dbformat.AppendEncoded(slots.KV, w.KV)
}
