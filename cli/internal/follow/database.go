package follow

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// Revisions is the bucket schema.Key of a snapshot, whose rows may be compressed.
type Revisions struct {
	*bbolt.Bucket
	decoder compressed.Decoder
	plain   []byte
}

// RevisionsOf returns the revisions in a transaction of ViewDatabase.
func RevisionsOf(tx *bbolt.Tx) *Revisions {
	const dictionaries = 64
	r := &Revisions{Bucket: tx.Bucket([]byte(schema.Key))}
	r.decoder = compressed.Decoder{Find: r.Base, Dictionaries: dictionaries}
	return r
}

// Base returns the row that compressed rows refer to, which may have been compacted, or nil if it is missing.
func (r *Revisions) Base(base compressed.Revision) []byte {
	key := schema.AppendRevision(nil, base.Main, base.Sub, false)
	row := r.Get(key)
	if bases := r.Tx().Bucket([]byte(schema.OwnBases)); row == nil && bases != nil {
		return bases.Get(key)
	}
	return row
}

// Event returns the event that a row stores, as a watch delivers it.
func (r *Revisions) Event(key, value []byte) (_ *mvccpb.Event, err error) {
	revision, _, deleted, ok := schema.ParseRevision(key)
	if !ok {
		return nil, fmt.Errorf("malformed revision %x", key)
	}
	if compressed.Is(value) {
		if r.plain, err = r.decoder.Expand(r.plain[:0], value); err != nil {
			return nil, fmt.Errorf("revision %x: %w", key, err)
		}
		value = r.plain
	}
	event := &mvccpb.Event{Kv: &mvccpb.KeyValue{}}
	if err := proto.Unmarshal(value, event.GetKv()); err != nil {
		return nil, fmt.Errorf("revision %x: %w", key, err)
	}
	if deleted {
		event.Type = mvccpb.Event_DELETE
	}
	event.Kv.ModRevision = revision
	return event, nil
}

// EventKey returns the key in schema.Key of a revision's event number sub.
func EventKey(sub int, event *mvccpb.Event) []byte {
	return schema.AppendRevision(nil, event.GetKv().GetModRevision(), int64(sub), event.GetType() == mvccpb.Event_DELETE)
}

// ViewDatabase calls read with a transaction on a snapshot file that has schema.Key. It returns an
// error, instead of panicking, if a page is damaged. A panic that is a bug continues.
func ViewDatabase(file *os.File, read func(*bbolt.Tx) error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if problem := recover(); problem != nil {
			if !schema.PanicShowsDamage(problem) {
				panic(problem)
			}
			err = fmt.Errorf("the snapshot's database is damaged: %v", problem)
		}
	}()
	db, err := bbolt.Open(file.Name(), 0o600, &bbolt.Options{ReadOnly: true, OpenFile: host.DuplicateScratch(file)})
	if err != nil {
		return fmt.Errorf("cannot open the snapshot's database: %w", err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return db.View(func(tx *bbolt.Tx) error {
		if tx.Bucket([]byte(schema.Key)) == nil {
			return errors.New("the snapshot is not an etcd or Holdfast database")
		}
		return read(tx)
	})
}

// Scan calls fn for each row in the revisions (after, upTo], with its sub revision. The row that a restore with
// --bump-revision writes has an empty key.
func (s *Snapshot) Scan(after, upTo int64, fn func(event *mvccpb.Event, sub int64) error) (err error) {
	// Pages of a mapped file count as the process's memory, so the file is mapped again after this many bytes.
	const mappedBytes = 1 << 20
	for next := schema.AppendRevision(nil, after+1, 0, false); next != nil && err == nil; {
		err = ViewDatabase(s.File, func(tx *bbolt.Tx) error {
			rows := RevisionsOf(tx)
			cursor := rows.Cursor()
			key, value := cursor.Seek(next)
			next = nil
			for read := 0; key != nil && read < mappedBytes; key, value = cursor.Next() {
				event, err := rows.Event(key, value)
				if err != nil || event.GetKv().GetModRevision() > upTo {
					return err
				}
				_, sub, _, _ := schema.ParseRevision(key)
				if err := fn(event, sub); err != nil {
					return err
				}
				read += len(key) + max(len(value), len(event.GetKv().GetValue()))
			}
			next = bytes.Clone(key)
			return nil
		})
	}
	return err
}

// ReadState returns the state in a snapshot file, without a cluster ID. It does not check the hash.
func ReadState(file *os.File) (State, error) {
	snapshot := &Snapshot{File: file}
	err := snapshot.read()
	return snapshot.State, err
}

// read fills in what the file says about the snapshot.
func (s *Snapshot) read() error {
	state := &s.State
	return ViewDatabase(s.File, func(tx *bbolt.Tx) error {
		state.Auth = &Auth{Settings: readRows(tx, schema.Auth), Users: readRows(tx, schema.AuthUsers), Roles: readRows(tx, schema.AuthRoles)}
		s.Etcd = tx.Bucket([]byte(schema.OwnMeta)) == nil
		state.Leases = map[int64]int64{}
		for _, row := range readRows(tx, schema.Lease) {
			lease, err := schema.ParseLease(row.Value)
			if err != nil {
				return fmt.Errorf("lease %x: %w", row.Key, err)
			}
			state.Leases[lease.ID] = lease.TTLS
		}
		return s.readRevision(tx)
	})
}

func readRows(tx *bbolt.Tx, name string) (rows []Row) {
	bucket := tx.Bucket([]byte(name))
	if bucket == nil {
		return nil
	}
	cursor := bucket.Cursor()
	for key, value := cursor.First(); key != nil; key, value = cursor.Next() {
		rows = append(rows, Row{bytes.Clone(key), bytes.Clone(value)})
	}
	return rows
}

// readRevision sets the state's revision, digest and index. A compaction may have removed the last
// revisions, so the compact revision counts too.
func (s *Snapshot) readRevision(tx *bbolt.Tx) error {
	state := &s.State
	for _, row := range readRows(tx, schema.Meta) {
		revision, _, _, ok := schema.ParseRevision(row.Value)
		if name := string(row.Key); ok && (name == schema.MetaScheduledCompact || name == schema.MetaFinishedCompact) {
			s.CompactRevision = max(s.CompactRevision, revision)
		} else if name == schema.MetaConsistentIndex && len(row.Value) == 8 {
			state.Index = binary.BigEndian.Uint64(row.Value)
		}
	}
	var events []*mvccpb.Event
	revisions := RevisionsOf(tx)
	cursor := revisions.Cursor()
	// A revision bump writes an empty row, and compacts at it.
	key, value := cursor.Seek(schema.AppendRevision(nil, s.CompactRevision, 0, false))
	state.Revision, s.Bumped = max(s.CompactRevision, 1), key != nil && len(value) == 0
	for key, value := cursor.Last(); key != nil; key, value = cursor.Prev() {
		event, err := revisions.Event(key, value)
		if err != nil {
			return err
		}
		if event.GetKv().GetModRevision() < state.Revision {
			break
		}
		state.Revision, events = event.GetKv().GetModRevision(), append(events, event)
	}
	slices.Reverse(events)
	state.Digest = Digest(events)
	return nil
}
