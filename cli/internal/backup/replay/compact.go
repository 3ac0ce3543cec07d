package replay

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"os"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// keyID stands for a key in maps, so that their size does not depend on the length of keys.
type keyID [16]byte

func idOf(key []byte) keyID {
	sum := sha256.Sum256(key)
	return keyID(sum[:])
}

// liveRows returns the row of each key that exists at a revision. The rows are valid during the transaction.
func liveRows(tx *bbolt.Tx, revision int64) (map[keyID][]byte, error) {
	revisions := follow.RevisionsOf(tx)
	rows, cursor := map[keyID][]byte{}, revisions.Cursor()
	for row, value := cursor.First(); row != nil; row, value = cursor.Next() {
		event, err := revisions.Event(row, value)
		switch kv := event.GetKv(); {
		case err != nil || kv.GetModRevision() > revision:
			return rows, err
		case event.GetType() == mvccpb.Event_DELETE || len(kv.GetKey()) == 0: // a revision bump writes a row without a key
			delete(rows, idOf(kv.GetKey()))
		default:
			rows[idOf(kv.GetKey())] = row
		}
	}
	return rows, nil
}

// countKeys returns the number of keys that a database has at a revision.
func countKeys(file *os.File, revision int64) (count int, err error) {
	err = follow.ViewDatabase(file, func(tx *bbolt.Tx) error {
		rows, err := liveRows(tx, revision)
		count = len(rows)
		return err
	})
	return count, err
}

// compact replaces the database in file with one that is compacted at a revision and has no free pages, because
// a quota limits the size of the file. Revision 0 keeps all history. It needs room for the result in dir.
func compact(file *os.File, dir string, revision int64) error {
	compacted, err := host.CreateScratch(dir)
	if err != nil {
		return err
	}
	defer compacted.Close()
	to, err := openDatabase(compacted)
	if err != nil {
		return err
	}
	err = follow.ViewDatabase(file, func(from *bbolt.Tx) error { return copyCompacted(to, from, revision) })
	if err := errors.Join(err, to.close(), file.Truncate(0)); err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(file, 0), compacted)
	return err
}

// copyCompacted copies a database without the rows that a compaction removes.
func copyCompacted(to *database, from *bbolt.Tx, revision int64) error {
	err := from.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
		switch string(name) {
		case schema.Key:
			return copyRevisions(to, from, revision)
		case schema.OwnBases:
			return nil // written with the revisions
		}
		if err := to.use(string(name)); err != nil {
			return err
		}
		return bucket.ForEach(to.put)
	})
	if err != nil {
		return err
	}
	if revision == 0 {
		return to.commit()
	}
	at := schema.AppendRevision(nil, revision, 0, false)
	return errors.Join(to.use(schema.Meta), to.put([]byte(schema.MetaScheduledCompact), at), to.put([]byte(schema.MetaFinishedCompact), at), to.commit())
}

// copyRevisions copies the rows that remain after a compaction, and the bases that the compressed ones among them need.
// Like etcd, it keeps all rows of the compact revision itself.
func copyRevisions(to *database, from *bbolt.Tx, revision int64) error {
	live, err := liveRows(from, revision)
	if err := cmp.Or(err, to.use(schema.Key)); err != nil {
		return err
	}
	revisions, needed := follow.RevisionsOf(from), map[string]compressed.Revision{}
	remains := func(row, value []byte) (bool, error) {
		event, err := revisions.Event(row, value)
		kv := event.GetKv()
		return err == nil && value != nil && (kv.GetModRevision() >= revision || bytes.Equal(live[idOf(kv.GetKey())], row)), err
	}
	err = revisions.ForEach(func(row, value []byte) error {
		if keep, err := remains(row, value); !keep {
			return err
		}
		if parsed, _ := compressed.Parse(value); parsed.Base != (compressed.Revision{}) { // remains has expanded it
			needed[string(schema.AppendRevision(nil, parsed.Base.Main, parsed.Base.Sub, false))] = parsed.Base
		}
		return to.put(row, value)
	})
	if err != nil || len(needed) == 0 {
		return err
	}
	if err := to.use(schema.OwnBases); err != nil {
		return err
	}
	for _, row := range slices.Sorted(maps.Keys(needed)) {
		copied, err := remains([]byte(row), revisions.Get([]byte(row)))
		if err == nil && !copied {
			err = to.put([]byte(row), revisions.Base(needed[row]))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
