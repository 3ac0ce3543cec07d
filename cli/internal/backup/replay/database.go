package replay

import (
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"math"
	"os"
	"slices"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

const (
	// commitBytes limits the size of a transaction, which bbolt holds in memory.
	commitBytes = 4 << 20
	// reopenEvery is the number of commits after which the file is opened again. That unmaps the pages
	// that they touched, so resident memory does not grow with the file.
	reopenEvery = 16
)

// database appends revisions to the database of a snapshot.
type database struct {
	file *os.File
	db   *bbolt.DB
	// rows wait for the next transaction, which adds them to bucket; bytes estimates their size.
	bucket  string
	rows    []follow.Row
	bytes   int
	commits int
	// replayed is set once a revision was added, and compressedSource if a segment says that the source compressed it.
	replayed, compressedSource bool
}

func openDatabase(file *os.File) (*database, error) {
	d := &database{file: file, bucket: schema.Key}
	return d, d.open()
}

func (d *database) open() error {
	// Commits need no fsync, because appendHash syncs the finished file.
	db, err := bbolt.Open(d.file.Name(), 0o600, &bbolt.Options{
		NoSync: true, NoGrowSync: true, FreelistType: bbolt.FreelistMapType, OpenFile: host.DuplicateScratch(d.file),
	})
	if err == nil {
		d.db = db
	}
	return err
}

func (d *database) commit() error {
	if err := d.db.Update(d.writeRows); err != nil {
		return err
	}
	if d.commits++; d.commits%reopenEvery != 0 {
		return nil
	}
	if err := d.close(); err != nil {
		return err
	}
	return d.open()
}

func (d *database) close() error { return d.db.Close() }

// sparse reports whether more than 1% of the database is free pages.
func (d *database) sparse() (sparse bool, err error) {
	free := int64(d.db.Stats().FreeAlloc)
	err = d.db.View(func(tx *bbolt.Tx) error {
		sparse = free > tx.Size()/100
		return nil
	})
	return sparse, err
}

// add appends the events of the next revision, encoded as etcd stores them.
func (d *database) add(events []*mvccpb.Event) error {
	d.replayed = true
	for sub, event := range events {
		kv := event.GetKv()
		if event.GetType() == mvccpb.Event_DELETE {
			kv = &mvccpb.KeyValue{Key: kv.GetKey()}
		}
		value, err := proto.Marshal(kv)
		if err != nil {
			return err
		}
		if err := d.put(follow.EventKey(sub, event), value); err != nil {
			return err
		}
	}
	return nil
}

// use makes later rows go to a bucket, which the next commit creates if necessary.
func (d *database) use(bucket string) error {
	err := d.commit()
	d.bucket = bucket
	return err
}

// put adds a row, which must stay valid until the next commit.
func (d *database) put(key, value []byte) error {
	const rowOverheadBytes = 128
	d.rows = append(d.rows, follow.Row{Key: key, Value: value})
	if d.bytes += len(value) + rowOverheadBytes; d.bytes >= commitBytes {
		return d.commit()
	}
	return nil
}

func (d *database) writeRows(tx *bbolt.Tx) error {
	rows := d.rows
	d.rows, d.bytes = d.rows[:0], 0
	bucket, err := tx.CreateBucketIfNotExists([]byte(d.bucket))
	if err != nil {
		return err
	}
	return putRows(bucket, rows)
}

// putRows adds rows that are mostly sorted by key.
func putRows(bucket *bbolt.Bucket, rows []follow.Row) error {
	bucket.FillPercent = 1
	for _, row := range rows {
		if err := bucket.Put(row.Key, row.Value); err != nil {
			return err
		}
	}
	return nil
}

// treatment is what a restore does with a bucket of the snapshot. rows, if set, returns its new contents.
type treatment struct {
	drop bool
	rows func(follow.State) []follow.Row
}

// treatments has an entry for each of schema.Buckets.
func treatments() map[string]treatment {
	keep, drop := treatment{}, treatment{drop: true}
	return map[string]treatment{
		schema.Key: keep, schema.Meta: keep, schema.OwnMeta: keep,
		// "snapshot restore" compresses the values again, and counts the uses of their bases.
		schema.OwnBases: keep, schema.OwnBaseUses: keep,
		schema.Lease:     {rows: func(s follow.State) []follow.Row { return leaseRows(s.Leases) }},
		schema.Auth:      {rows: func(s follow.State) []follow.Row { return s.Auth.Settings }},
		schema.AuthUsers: {rows: func(s follow.State) []follow.Row { return s.Auth.Users }},
		schema.AuthRoles: {rows: func(s follow.State) []follow.Row { return s.Auth.Roles }},
		// Alarms date from the snapshot, and name the old members.
		schema.Alarm: {rows: func(follow.State) []follow.Row { return nil }},
		// Tokens and password revisions describe the snapshot's users.
		schema.OwnAuth: drop, schema.OwnAuthPasswords: drop, schema.OwnAuthTokens: drop,
		// "snapshot restore" replaces or drops these, after it has refused an incomplete import.
		schema.Cluster: keep, schema.Members: keep, schema.MembersRemoved: keep,
		schema.OwnLease: keep, schema.OwnImport: keep, schema.OwnImportParts: keep,
	}
}

// finish writes the last revisions and replaces the leases, users and roles.
func (d *database) finish(state follow.State) error {
	return d.db.Update(func(tx *bbolt.Tx) error {
		err, all := d.writeRows(tx), treatments()
		for _, name := range schema.Buckets() {
			if t := all[name]; t.rows != nil {
				err = errors.Join(err, replaceBucket(tx, name, t.rows(state)))
			} else if t.drop {
				err = errors.Join(err, dropBucket(tx, name))
			}
		}
		return errors.Join(err, raiseLevel(tx, state.Auth), d.requestCompression(tx))
	})
}

// requestCompression makes "snapshot restore" compress the values if the source did, because the replayed rows are plain and
// may not fit its quota. That command compresses a snapshot that has the bucket schema.OwnBaseUses, even if it is empty.
// The segments of release 0.4 do not say whether the source compressed, so the snapshot's feature level counts too.
func (d *database) requestCompression(tx *bbolt.Tx) error {
	const compressionLevel = "4"
	meta := tx.Bucket([]byte(schema.OwnMeta))
	if !d.replayed || meta == nil || !d.compressedSource && string(meta.Get([]byte(schema.OwnMetaFormat))) != compressionLevel {
		return nil
	}
	_, err := tx.CreateBucketIfNotExists([]byte(schema.OwnBaseUses))
	return err
}

func dropBucket(tx *bbolt.Tx, name string) error {
	if err := tx.DeleteBucket([]byte(name)); !errors.Is(err, bolterrors.ErrBucketNotFound) {
		return err
	}
	return nil
}

func replaceBucket(tx *bbolt.Tx, name string, rows []follow.Row) error {
	if err := dropBucket(tx, name); err != nil {
		return err
	}
	bucket, err := tx.CreateBucket([]byte(name))
	if err != nil {
		return err
	}
	return putRows(bucket, rows)
}

// leaseRows encodes leases as etcd stores them.
func leaseRows(leases map[int64]int64) (rows []follow.Row) {
	for _, id := range slices.Sorted(maps.Keys(leases)) {
		key, value := schema.LeaseRow{ID: id, TTLS: leases[id]}.Encode()
		rows = append(rows, follow.Row{Key: key, Value: value})
	}
	return rows
}

// raiseLevel raises a Holdfast database from feature level 1 to 2 (auth) if the restored state has ever had
// users or roles. That keeps a release without auth from serving it.
func raiseLevel(tx *bbolt.Tx, auth *follow.Auth) error {
	meta, key := tx.Bucket([]byte(schema.OwnMeta)), []byte(schema.OwnMetaFormat)
	used := auth.Revision() > 1 || len(auth.Users)+len(auth.Roles) > 0
	if meta == nil || !used || string(meta.Get(key)) != "1" {
		return nil
	}
	return meta.Put(key, []byte("2"))
}

// appendHash turns a database into a snapshot file and syncs it.
func appendHash(file *os.File) error {
	sum := sha256.New()
	size, err := io.Copy(sum, io.NewSectionReader(file, 0, math.MaxInt64))
	if err != nil {
		return err
	}
	_, err = file.WriteAt(sum.Sum(nil), size)
	return errors.Join(err, file.Sync())
}
