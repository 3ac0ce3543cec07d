package replay

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"math"
	"os"
	"slices"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/deploy/internal/follow"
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
	db *bbolt.DB
	// rows wait for the next transaction; bytes estimates their size.
	rows    []follow.Row
	bytes   int
	commits int
}

func openDatabase(path string) (*database, error) {
	d := &database{}
	return d, d.open(path)
}

func (d *database) open(path string) error {
	// Commits need no fsync, because appendHash syncs the finished file.
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoGrowSync: true, FreelistType: bbolt.FreelistMapType})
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
	path := d.db.Path()
	if err := d.close(); err != nil {
		return err
	}
	return d.open(path)
}

func (d *database) close() error { return d.db.Close() }

// add appends the events of the next revision, encoded as etcd stores them.
func (d *database) add(events []*mvccpb.Event) error {
	const rowOverheadBytes = 128
	for sub, event := range events {
		kv := event.GetKv()
		if event.GetType() == mvccpb.Event_DELETE {
			kv = &mvccpb.KeyValue{Key: kv.GetKey()}
		}
		value, err := proto.Marshal(kv)
		if err != nil {
			return err
		}
		d.rows = append(d.rows, follow.Row{Key: follow.EventKey(sub, event), Value: value})
		if d.bytes += len(value) + rowOverheadBytes; d.bytes >= commitBytes {
			if err := d.commit(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *database) writeRows(tx *bbolt.Tx) error {
	rows := d.rows
	d.rows, d.bytes = d.rows[:0], 0
	return putRows(tx.Bucket([]byte(follow.BucketKey)), rows)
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

// finish writes the last revisions and replaces the leases, users and roles.
func (d *database) finish(state follow.State) error {
	return d.db.Update(func(tx *bbolt.Tx) error {
		return errors.Join(
			d.writeRows(tx),
			replaceBucket(tx, follow.BucketLease, leaseRows(state.Leases)),
			replaceBucket(tx, "alarm", nil), // they date from the snapshot, and name the old members
			replaceAuth(tx, state.Auth),
		)
	})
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

// leaseRows encodes leases as etcd's leasepb.Lease, whose field 1 is the ID and field 2 the TTL.
func leaseRows(leases map[int64]int64) (rows []follow.Row) {
	for _, id := range slices.Sorted(maps.Keys(leases)) {
		value := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), uint64(id))
		value = protowire.AppendVarint(protowire.AppendTag(value, 2, protowire.VarintType), uint64(leases[id]))
		rows = append(rows, follow.Row{Key: binary.BigEndian.AppendUint64(nil, uint64(id)), Value: value})
	}
	return rows
}

// replaceAuth also drops Holdfast's tokens and password revisions, which describe the snapshot's users.
func replaceAuth(tx *bbolt.Tx, auth *follow.Auth) error {
	return errors.Join(
		replaceBucket(tx, follow.BucketAuth, auth.Settings),
		replaceBucket(tx, follow.BucketUsers, auth.Users),
		replaceBucket(tx, follow.BucketRoles, auth.Roles),
		dropBucket(tx, "holdfast_auth"), dropBucket(tx, "holdfast_auth_passwords"), dropBucket(tx, "holdfast_auth_tokens"),
		raiseLevel(tx, auth),
	)
}

// raiseLevel raises a Holdfast database from feature level 1 to 2 (auth) if the restored state has ever had
// users or roles. That keeps a release without auth from serving it.
func raiseLevel(tx *bbolt.Tx, auth *follow.Auth) error {
	meta, key := tx.Bucket([]byte("holdfast_meta")), []byte("format")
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
