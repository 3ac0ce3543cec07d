package apply

import (
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/consensus-node/internal/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/packed"
)

// Field numbers of mvccpb.KeyValue. The encoder is hand-written, and tested against protobuf's,
// because every node must produce the same bytes regardless of its protobuf version, and because it
// runs for every write.
const (
	fieldKey     protowire.Number = 1
	fieldCreate  protowire.Number = 2
	fieldMod     protowire.Number = 3
	fieldVersion protowire.Number = 4
	fieldValue   protowire.Number = 5
	fieldLease   protowire.Number = 6
)

// deletedSize returns the encoded size of the key-value in a delete event, which holds only the key
// and the revision.
func deletedSize(key string, rev int64) int {
	return 1 + protowire.SizeBytes(len(key)) + intSize(rev)
}

func encodedSize(kv *mvccpb.KeyValue) int {
	return bytesSize(kv.Key) + intSize(kv.CreateRevision) + intSize(kv.ModRevision) +
		intSize(kv.Version) + bytesSize(kv.Value) + intSize(kv.Lease)
}

// share points kv's key and value into encoded. The request's own slices would keep the whole entry
// alive.
func share(kv *mvccpb.KeyValue, encoded []byte) {
	keyEnd, valueEnd := bytesSize(kv.Key), len(encoded)-intSize(kv.Lease)
	kv.Key = encoded[keyEnd-len(kv.Key) : keyEnd : keyEnd]
	if len(kv.Value) == 0 {
		kv.Value = nil
		return
	}
	kv.Value = encoded[valueEnd-len(kv.Value) : valueEnd : valueEnd]
}

func appendKeyValue(dst []byte, kv *mvccpb.KeyValue) []byte {
	dst = appendBytes(dst, fieldKey, kv.Key)
	dst = appendInt(dst, fieldCreate, kv.CreateRevision)
	dst = appendInt(dst, fieldMod, kv.ModRevision)
	dst = appendInt(dst, fieldVersion, kv.Version)
	dst = appendBytes(dst, fieldValue, kv.Value)
	return appendInt(dst, fieldLease, kv.Lease)
}

// bytesSize returns the encoded size of a bytes field. Like intSize, it counts one byte for the
// tag, because all field numbers are below 16.
func bytesSize(b []byte) int {
	if len(b) == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(len(b))
}

func intSize(v int64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(uint64(v))
}

func appendBytes(dst []byte, field protowire.Number, b []byte) []byte {
	if len(b) == 0 {
		return dst
	}
	return protowire.AppendBytes(protowire.AppendTag(dst, field, protowire.BytesType), b)
}

func appendInt(dst []byte, field protowire.Number, v int64) []byte {
	if v == 0 {
		return dst
	}
	dst = protowire.AppendTag(dst, field, protowire.VarintType)
	return protowire.AppendVarint(dst, uint64(v))
}

// shape returns the type and field sizes of the feed event for a write.
func shape(w *mvcc.Write, ev *mvcc.Event) packed.Event {
	e := packed.Event{Deleted: w.Tombstone, PreviousModRevision: ev.Prev.Main}
	if w.Tombstone {
		e.KeyLen, e.KVLen = len(w.Key), deletedSize(w.Key, w.Rev.Main)
	} else {
		e.KeyLen, e.KVLen = len(w.KV.Key), encodedSize(w.KV)
	}
	if ev.PrevKv != nil {
		e.PreviousKVLen = encodedSize(ev.PrevKv)
	}
	return e
}

// publish converts one request's changes into a feed revision and rows for the store. The two share
// their bytes with each other and with the key-values of the writes. eff.Writes and eff.Events are
// parallel slices with one element per change.
func (s *step) publish(eff mvcc.Effects) {
	size := 0
	for i := range eff.Writes {
		size += shape(&eff.Writes[i], &eff.Events[i]).Size()
	}
	s.feed.Revision(eff.Revision, s.span, size, s.ahead)
	b := &s.res.Batch
	b.Encoded = slices.Grow(b.Encoded, len(eff.Writes))
	for i := range eff.Writes {
		w, ev := &eff.Writes[i], &eff.Events[i]
		room := s.feed.Event(shape(w, ev))
		b.Encoded = append(b.Encoded, fill(room, w))
		if ev.PrevKv != nil {
			appendKeyValue(room.PreviousKV, ev.PrevKv)
		}
	}
}

// fill writes an event's key and key-value into the reserved space and returns the bytes to store.
// For a deletion, only the key field is stored, which is a prefix of the event's key-value.
func fill(room packed.Room, w *mvcc.Write) (stored []byte) {
	if w.Tombstone {
		_ = append(room.Key, w.Key...) // in place
		stored = protowire.AppendString(protowire.AppendTag(room.KV, fieldKey, protowire.BytesType), w.Key)
		appendInt(stored, fieldMod, w.Rev.Main)
		return slices.Clip(stored)
	}
	_ = append(room.Key, w.KV.Key...)
	stored = appendKeyValue(room.KV, w.KV)
	share(w.KV, stored)
	return stored
}
