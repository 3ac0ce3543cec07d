package store

import (
	"encoding/binary"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/consensus-node/internal/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/mvcc"
)

// blockBytes is the size at which a keyIndex starts a new block.
const blockBytes = 1 << 20

var errIndexRecord = errors.New("malformed record in the key index")

// keyIndex lists the changes in the revision bucket without their values, which is all that a restore needs.
// Each record is the main revision, the sub revision shifted left with the tombstone flag as its lowest bit, and
// the length of the encoded key-value, all as varints, followed by that key-value.
type keyIndex struct{ blocks [][]byte }

// add appends a change and clears kv.Value.
func (x *keyIndex) add(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue) {
	kv.Value = nil
	size := dbformat.EncodedSize(kv)
	need := 3*binary.MaxVarintLen64 + size
	if n := len(x.blocks); n == 0 || cap(x.blocks[n-1])-len(x.blocks[n-1]) < need {
		x.blocks = append(x.blocks, make([]byte, 0, max(blockBytes, need)))
	}
	sub := uint64(rev.Sub) << 1
	if tombstone {
		sub |= 1
	}
	block := &x.blocks[len(x.blocks)-1]
	for _, n := range [...]uint64{uint64(rev.Main), sub, uint64(size)} {
		*block = binary.AppendUvarint(*block, n)
	}
	*block = dbformat.AppendEncoded(*block, kv)
}

// drain calls fn for each change and releases the blocks as it goes. fn must not retain any part of kv.
func (x *keyIndex) drain(fn func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue)) error {
	var scratch mvccpb.KeyValue
	for i, block := range x.blocks {
		x.blocks[i] = nil
		for len(block) > 0 {
			main, a := protowire.ConsumeVarint(block)
			sub, b := protowire.ConsumeVarint(block[max(a, 0):])
			data, c := protowire.ConsumeBytes(block[max(a, 0)+max(b, 0):])
			if min(a, b, c) < 0 {
				return errIndexRecord
			}
			kv, err := (&record{data: data}).decoded(&scratch)
			if err != nil {
				return errors.Join(errIndexRecord, err)
			}
			fn(mvcc.Revision{Main: int64(main), Sub: int64(sub >> 1)}, sub&1 == 1, kv)
			block = block[a+b+c:]
		}
	}
	return nil
}

// VisitIndex is a faster Visit for the first restore after Open or Install of a large database. It omits the
// values and orders changes only within each key, and only a key's last change is sure to have its lease. The
// changes have been validated. If it returns false, it has not called fn, and the caller must use Visit.
func (r *Reader) VisitIndex(fn func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue)) (bool, error) {
	index := r.v.base.index.Swap(nil)
	if index == nil || !r.v.cur.empty() || !r.v.frozen.empty() {
		return false, nil
	}
	return true, index.drain(fn)
}

// empty reports whether s leaves the revision bucket unchanged.
func (s *segment) empty() bool { return len(s.recs) == 0 && s.drops.empty() }
