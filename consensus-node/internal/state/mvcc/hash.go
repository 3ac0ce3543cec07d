package mvcc

import (
	"fmt"
	"hash"
	"hash/crc32"
	"iter"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/data/schema"
)

// KVHash is the result of HashKV.
type KVHash struct {
	Hash            uint32
	CompactRevision int64
	Revision        int64 // highest revision included in the hash
}

// Hash returns etcd's HashKV (CRC-32C over the "key" bucket) of the changes up to revision rev; 0
// means the latest. stored must yield, in key order, at least the bucket entries that the view's
// index holds. Entries above rev and those that compaction has yet to drop are skipped, so nodes
// agree regardless of their compaction progress.
//
// It returns ErrGRPCCompacted, ErrGRPCFutureRev, ErrBucketKey, or ErrBucketOrder if a change is
// missing from stored.
func (v *View) Hash(rev int64, stored iter.Seq2[[]byte, []byte]) (KVHash, error) {
	switch {
	case rev > 0 && rev < v.compact:
		return KVHash{}, rpctypes.ErrGRPCCompacted
	case rev > v.rev:
		return KVHash{}, rpctypes.ErrGRPCFutureRev
	case rev == 0:
		rev = v.rev
	}
	h := hasher{
		sum: crc32.New(crc32.MakeTable(crc32.Castagnoli)), compact: v.compact,
		rev: rev, kept: v.kept(rev), seq: sequenceFrom(max(v.compact+1, 2)),
	}
	h.sum.Write([]byte(schema.Key))
	for k, val := range stored {
		if err := h.add(k, val); err != nil {
			return KVHash{}, err
		}
	}
	if err := h.end(); err != nil {
		return KVHash{}, err
	}
	return KVHash{Hash: h.sum.Sum32(), CompactRevision: v.compact, Revision: rev}, nil
}

// CompactionsKept is the number of compactions whose hashes stay available, as in etcd.
const CompactionsKept = 10

// CompactionsAfter yields the revision of each of the last CompactionsKept compactions that is above compact,
// with a view in which it has not happened. The views are valid only if no CompactStep ran between the first
// of these compactions and the creation of v.
func (v *View) CompactionsAfter(compact int64) iter.Seq2[int64, *View] {
	return func(yield func(int64, *View) bool) {
		revisions := append(slices.Clone(v.earlier), v.compact)
		for i, rev := range revisions[1:] {
			before := *v
			before.compact, before.compacting = revisions[i], true
			if rev > compact && !yield(rev, &before) {
				return
			}
		}
	}
}

type hasher struct {
	sum          hash.Hash32
	compact, rev int64
	kept         []Revision // revisions at or below compact that are still expected
	seq          sequence   // checks the revisions above compact for gaps
}

func (h *hasher) add(key, value []byte) error {
	rev, _, err := ParseBucketKey(key)
	if err != nil {
		return err
	}
	switch {
	case rev.Main > h.rev:
		return nil
	case rev.Main > h.compact:
		err = h.seq.add(rev)
	case len(h.kept) == 0 || rev.Less(h.kept[0]):
		return nil
	case rev == h.kept[0]:
		h.kept = h.kept[1:]
	default:
		err = h.end()
	}
	if err != nil {
		return err
	}
	h.sum.Write(key)
	h.sum.Write(value)
	return nil
}

// end returns ErrBucketOrder, wrapped, if an expected revision has not been seen.
func (h *hasher) end() error {
	if len(h.kept) > 0 {
		return fmt.Errorf("%w: %d_%d is missing", ErrBucketOrder, h.kept[0].Main, h.kept[0].Sub)
	}
	return h.seq.end(h.rev)
}

// kept returns the sorted revisions at or below the compact revision that belong in a hash up to
// rev: each key's current revision as of rev. If no key exists at rev, etcd skips nothing, so the
// result is what a finished compaction keeps, without tombstones.
func (v *View) kept(rev int64) []Revision {
	if rev < 0 {
		return nil // etcd accepts a negative revision, which covers no changes
	}
	kept, exist := v.heldAt(rev)
	if !exist {
		kept, _ = v.heldAt(v.compact)
	}
	slices.SortFunc(kept, Revision.Compare)
	return kept
}

// heldAt returns each key's current revision as of rev, if it is at or below the compact revision, and
// reports whether any key exists at rev. A key that rev deleted and recreated does not count as existing.
// This matches etcd, whose index uses the key's first generation (from creation to deletion) that did not end
// before rev. For the hash of a compaction, etcd counts every key that rev deleted as existing.
func (v *View) heldAt(rev int64) (held []Revision, exist bool) {
	v.tree.ascend("", func(_ string, h history) bool {
		exist = exist || v.compacting && h.ends(rev)
		if r, ok := h.at(rev); ok {
			exist = exist || !h.ends(rev)
			if r.rev.Main <= v.compact {
				held = append(held, r.rev)
			}
		}
		return true
	})
	return held, exist
}
