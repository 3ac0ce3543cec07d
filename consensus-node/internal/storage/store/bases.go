package store

import (
	"bytes"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// A compacted base is costly if it takes more space than it saves on the rows that still need it. A commit releases
// such a base by storing those rows plain, so that a compaction frees as much space as it would without compression.
const (
	// lossShare is the share of a base, or of the database, that may be lost before a release is worth its writes.
	lossShare = 32
	// releaseBytes is how many bytes of rows a commit expands even if that is more than the loss requires.
	releaseBytes = 8 << 20
	// baseOverhead is the stored size of a compacted base besides its row: two elements with their keys, and a count.
	baseOverhead = 2*(elementOverhead+bucketKeyLen) + 8
)

// releaseIsDue reports whether the commit of g should look for costly bases. loss is by how many bytes compression has
// enlarged the database, and is usually negative. The search reads the header of every row, so a large database is
// searched only if there is a loss, and in the course of a compaction only if the loss is large.
func (s *Store) releaseIsDue(g *generation, loss int64) bool {
	if s.notes != nil { // a defragmentation relies on rows that do not change, and purges all compacted bases itself
		return false
	}
	if !g.drops.empty() && loss > s.SizeInUse()/lossShare {
		return true
	}
	return (loss > 0 || s.SizeInUse() < s.opts.LargeBytes) &&
		slices.ContainsFunc(g.rows,
			func(r Row) bool { return r.Bucket == schema.Meta && string(r.Key) == schema.MetaFinishedCompact })
}

// releaseBases releases costly bases in tx if that is due, and updates sums.
func (s *Store) releaseBases(tx *bbolt.Tx, g *generation, sums *checksums) error {
	w := newRevisionWriter(tx, &sums.seal.Sum)
	loss := -readNumber(w.counts, []byte(savedKey))
	if w.bases == nil || !s.releaseIsDue(g, loss) {
		return nil
	}
	decoder := newDecoder(tx)
	for _, key := range dependentsOfCostlyBases(w, loss) {
		row := w.keys.Bucket().Get(key)
		plain, err := decoder.Expand(nil, row)
		if err != nil {
			continue // the checksum reports a damaged row
		}
		if _, err := w.drop(key); err != nil {
			return err
		}
		if err := w.put(key, plain, nil); err != nil {
			return err
		}
		sums.scrub.replace(key, row, plain)
	}
	return w.finish()
}

// baseAccount is the balance of a base during a search.
type baseAccount struct {
	unseen int64 // dependents
	// loss is the size of a compacted base minus what it saves on the dependents seen so far. It is worth a
	// release above lossMin.
	loss, lossMin int64
	// keys and plainBytes describe those dependents while the loss is above lossMin.
	keys       [][]byte
	plainBytes int
}

func newBaseAccount(w *revisionWriter, base compressed.Revision) *baseAccount {
	a := &baseAccount{unseen: w.usesOf(base)}
	if row := w.bases.Get(w.keyOf(base)); row != nil {
		a.loss = int64(len(row) + baseOverhead)
		a.lossMin = a.loss / lossShare
	}
	return a
}

// dependentsOfCostlyBases returns the keys of the rows to expand. It stops once their release makes up for loss and
// they reach releaseBytes, which limits the size of the transaction.
func dependentsOfCostlyBases(w *revisionWriter, loss int64) (keys [][]byte) {
	first, _ := w.bases.Cursor().First()
	if first == nil {
		return nil
	}
	accounts, plainBytes := map[compressed.Revision]*baseAccount{}, 0
	c := w.keys.Bucket().Cursor()
	for key, row := c.Seek(first); key != nil && (loss > 0 || plainBytes < releaseBytes); key, row = c.Next() {
		parsed, _ := compressed.Parse(row) // the checksum reports a damaged row
		if parsed.Base == (compressed.Revision{}) {
			continue
		}
		a := accounts[parsed.Base]
		if a == nil {
			a = newBaseAccount(w, parsed.Base)
			accounts[parsed.Base] = a
		}
		a.loss -= int64(parsed.Size - len(row))
		costly := a.loss > a.lossMin
		if costly {
			a.keys, a.plainBytes = append(a.keys, bytes.Clone(key)), a.plainBytes+parsed.Size
		}
		if a.unseen--; a.unseen > 0 {
			continue
		}
		delete(accounts, parsed.Base)
		if costly {
			keys, loss, plainBytes = append(keys, a.keys...), loss-a.loss, plainBytes+a.plainBytes
		}
	}
	return keys
}
