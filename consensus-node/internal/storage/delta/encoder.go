// Package delta compresses the database rows that hold the revisions of keys. It encodes each row
// as its difference from one earlier row with a similar key, which is called the row's base.
//
// This package decides which base a row gets. The format of the resulting rows is defined in
// services/data/schema/compressed. DESIGN.md gives the reasons for the design.
package delta

import (
	"bytes"
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/klauspost/compress/s2"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/data/compression"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

const (
	// valueBytesMin is the smallest value that can shrink by more than the header of a compressed row.
	valueBytesMin = 96
	// dictionaries is how many bases are kept ready for encoding. Each takes the size of its value.
	dictionaries = 128
	// baseSizeFactor limits how much larger than a row its base may be, because a read may have to expand both.
	baseSizeFactor = 4
	// A base suits a value that shrinks to 1/goodShare with it.
	goodShare = 10
)

// Encoder compresses the rows of one database in revision order. The zero value is ready to use. It is not safe for
// concurrent use.
//
// What it remembers is only a hint, so it stays valid when rows are deleted or a transaction is rolled back.
type Encoder struct {
	// OnFailure, if not nil, is called when a bug leaves a row plain. The error has the stack trace.
	OnFailure func(error)

	candidates candidates
	blocks     compressed.Encoder
	decoder    compressed.Decoder
	backoff    compression.Backoff
	together   func(key, baseKey []byte) bool // nil allows every base

	kv                      mvccpb.KeyValue
	block, other, row, back []byte
}

// Restrict allows a row a base only if together returns true for their keys, or any base if it is nil. With a
// restriction the Encoder also forgets all earlier rows, which may have had other readers.
func (e *Encoder) Restrict(together func(key, baseKey []byte) bool) {
	if e.together = together; together != nil {
		e.candidates = candidates{}
	}
}

// Encode returns the form in which to store the plain row at rev, and the base that it needs, if any. The result is plain
// itself, also if compression fails, or a new slice. find is as in compressed.Decoder, and must see the rows that were
// encoded earlier.
func (e *Encoder) Encode(rev compressed.Revision, plain []byte, find func(compressed.Revision) []byte) (row []byte, base compressed.Revision) {
	if len(plain) < valueBytesMin || !e.backoff.Try() {
		return plain, compressed.Revision{}
	}
	row, base, _ = e.encode(rev, plain, hint{rowBytes: len(plain)}, find)
	return row, base
}

// hint is what the caller knows about a row besides its content.
type hint struct {
	// bases are tried after the neighbors of the key.
	bases []*candidate
	// rowBytes is a size that the row is known to reach with a suitable base.
	rowBytes int
}

// encode is Encode without the backoff. It also returns the candidate that it has used or added, if any.
func (e *Encoder) encode(rev compressed.Revision, plain []byte, h hint, find func(compressed.Revision) []byte) (row []byte, base compressed.Revision, chosen *candidate) {
	defer e.release()
	defer func() {
		if p := recover(); p != nil {
			e.failed(rev, p)
			row, base, chosen = plain, compressed.Revision{}, nil
		}
	}()
	if dbformat.DecodeInto(&e.kv, plain) != nil || len(e.kv.GetValue()) < valueBytesMin {
		return plain, compressed.Revision{}, nil
	}
	e.decoder.Find, e.decoder.Dictionaries = find, dictionaries
	if chosen = e.encodeValue(len(plain), h); chosen != nil {
		base = chosen.rev
	} else {
		chosen = e.candidates.add(e.kv.GetKey(), rev, len(e.kv.GetValue()))
	}
	e.row = compressed.Append(e.row[:0], plain, base, e.block)
	if !e.backoff.Useful(len(plain), len(e.row)) || !e.readsBack(plain) {
		return plain, compressed.Revision{}, chosen
	}
	return bytes.Clone(e.row), base, chosen
}

// failed handles a panic that the caller has just recovered from. Compression only saves space, so a bug
// in it must not fail the write: every member would hit it, and again at each replay. A damaged page
// that find has read is not the Encoder's to hide, so that panic continues.
func (e *Encoder) failed(rev compressed.Revision, p any) {
	if schema.PanicShowsDamage(p) {
		panic(p)
	}
	*e = Encoder{OnFailure: e.OnFailure, together: e.together} // the rest may be half updated
	if e.OnFailure != nil {
		e.OnFailure(fmt.Errorf("compress revision %d_%d: panic: %v\n%s", rev.Main, rev.Sub, p, debug.Stack()))
	}
}

// encodeValue sets e.block to the encoding of the current value, and returns its base. If that is nil, the row can
// become a base.
func (e *Encoder) encodeValue(rowBytes int, h hint) (best *candidate) {
	value, neighbors := e.kv.GetValue(), e.candidates.around(e.kv.GetKey())
	good := min(len(value)/goodShare, h.rowBytes)
	for i, c := range append(neighbors[:], h.bases...) {
		if i >= len(neighbors) && slices.Contains(neighbors[:], c) {
			continue
		}
		if !e.usable(c, rowBytes) {
			continue
		}
		block, err := e.blocks.Block(e.other, value, c.rev, &e.decoder)
		if err != nil {
			continue // the checksum of the database reports a damaged base
		}
		if e.other = block; best == nil || len(e.other) < len(e.block) {
			best, e.block, e.other = c, e.other, e.block
		}
		if len(e.block) <= good {
			return best
		}
	}
	// A new base costs extra now and may save on later values. Pay for one when the old base has wasted as much.
	e.other = s2.Encode(e.other[:cap(e.other)], value)
	if best != nil {
		if best.wasted += len(e.block) - good; best.wasted < len(e.other)-len(e.block) {
			return best
		}
		best.wasted = 0
	}
	e.block, e.other = e.other, e.block
	return nil
}

// usable reports whether a candidate, which may be nil, can be the base of a row of the given size.
func (e *Encoder) usable(c *candidate, rowBytes int) bool {
	if c == nil {
		return false
	}
	stored := e.decoder.Find(c.rev)
	row, err := compressed.Parse(stored)
	if stored == nil || err != nil || row.Base != (compressed.Revision{}) {
		e.candidates.remove(c)
		return false
	}
	return row.Size <= baseSizeFactor*rowBytes && e.allows(row)
}

// allows reports whether the restriction lets the current row have base. A candidate has only the start of its key.
func (e *Encoder) allows(base compressed.Row) bool {
	if e.together == nil {
		return true
	}
	var kv mvccpb.KeyValue
	return dbformat.DecodeInto(&kv, base.KeyValue) == nil && e.together(e.kv.GetKey(), kv.GetKey())
}

// readsBack reports whether e.row expands to plain. All members would make the same mistake, so none could repair it.
func (e *Encoder) readsBack(plain []byte) bool {
	back, err := e.decoder.Expand(e.back[:0], e.row)
	e.back = back
	return err == nil && bytes.Equal(back, plain)
}

// keptBytesMax limits the buffers that are kept for the next row.
const keptBytesMax = 256 << 10

// release drops the references to the caller's memory, and large buffers.
func (e *Encoder) release() {
	if len(e.kv.GetValue()) > keptBytesMax {
		e.block, e.other, e.row, e.back = nil, nil, nil, nil
		e.blocks = compressed.Encoder{}
	}
	e.kv.Key, e.kv.Value, e.decoder.Find = nil, nil, nil
}
