package migrate

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/deploy/internal/progress"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/schema"
)

// load brings the target to the state of a snapshot, by adding the rows above the target's revision.
//
// That also works for a target that has a part of an older snapshot, or whose next revisions the source
// has compacted. A compaction only removes rows, so the target already has all that the snapshot has up
// to the target's revision. It lacks only the deletions that were compacted, which load reconstructs.
func (c *copier) load(ctx context.Context, snapshot *follow.Snapshot) error {
	c.writer.setAuth(snapshot.Auth) // first, so that the keys are never readable without it
	if err := c.writer.flush(ctx); err != nil {
		return err
	}
	target := c.writer.state()
	head := target.GetRevision()
	if id := target.GetState().GetSourceClusterId(); snapshot.ClusterID != id || snapshot.Revision < max(head, target.GetState().GetBaseRevision()) {
		return fmt.Errorf("%w: the target has revision %d of cluster %x, and the source's snapshot has revision %d of cluster %x",
			follow.ErrDiverged, head, id, snapshot.Revision, snapshot.ClusterID)
	}
	// A snapshot of the target can be restored before the last row has arrived, so it needs the leases
	// now. Those that have ended stay until the rows that delete their keys are copied.
	for id, ttl := range snapshot.Leases {
		c.writer.setLease(id, ttl)
	}
	err := follow.ViewDatabase(snapshot.File, func(tx *bbolt.Tx) error {
		l := loader{copier: c, rows: follow.RevisionsOf(tx), head: head, base: max(compactRevision(tx), target.GetState().GetBaseRevision())}
		l.task = c.progress.Start("copying the snapshot", progress.Revisions, snapshot.Revision-head)
		defer l.task.End()
		if l.base > head {
			if err := l.copyBase(ctx); err != nil {
				return err
			}
		}
		return l.copy(ctx, max(head, l.base), snapshot.Revision, nil)
	})
	if err != nil {
		return err
	}
	c.writer.replaceLeases(snapshot.Leases)
	return c.writer.flush(ctx)
}

func compactRevision(tx *bbolt.Tx) (revision int64) {
	if meta := tx.Bucket([]byte(schema.Meta)); meta != nil {
		for _, key := range []string{"scheduledCompactRev", "finishedCompactRev"} {
			if row := meta.Get([]byte(key)); len(row) >= 8 {
				revision = max(revision, int64(binary.BigEndian.Uint64(row)))
			}
		}
	}
	return revision
}

// loader copies the key bucket of one snapshot.
type loader struct {
	*copier
	rows *follow.Revisions
	// head is the target's revision at the start. base is the revision up to which compaction has left gaps
	// in the history.
	head, base int64
	task       *progress.Task
}

// scan calls fn for each row in the revisions (after, upTo], except the keyless row that a restore with
// --bump-revision writes.
func (l loader) scan(after, upTo int64, fn func(event *mvccpb.Event, sub int64) error) error {
	const subOffset = 9 // after the main revision and '_'
	cursor := l.rows.Cursor()
	for key, value := cursor.Seek(binary.BigEndian.AppendUint64(nil, uint64(after+1))); key != nil; key, value = cursor.Next() {
		event, err := l.rows.Event(key, value)
		if err != nil || event.GetKv().GetModRevision() > upTo {
			return err
		}
		if len(event.GetKv().GetKey()) == 0 {
			continue
		}
		if err := fn(event, int64(binary.BigEndian.Uint64(key[subOffset:]))); err != nil {
			return err
		}
	}
	return nil
}

// copy sends the revisions in (after, upTo]. It adds deletions of the given keys to the first of them.
func (l loader) copy(ctx context.Context, after, upTo int64, deleted []string) error {
	current := &migrationv1.Revision{Revision: after + 1}
	var nextSub int64
	send := func() error {
		for i, key := range deleted {
			current.Changes = append(current.Changes, &migrationv1.KeyChange{SubRevision: nextSub + int64(i), Key: []byte(key), Deleted: true})
		}
		if deleted = nil; len(current.GetChanges()) == 0 {
			return nil
		}
		return l.writer.addRevision(ctx, current)
	}
	err := l.scan(after, upTo, func(event *mvccpb.Event, sub int64) error {
		if revision := event.GetKv().GetModRevision(); revision != current.GetRevision() {
			if err := send(); err != nil {
				return err
			}
			l.task.Add(revision - current.GetRevision())
			current = &migrationv1.Revision{Revision: revision}
		}
		current.Changes, nextSub = append(current.Changes, changeOf(event, sub)), sub+1
		return nil
	})
	if err != nil {
		return err
	}
	l.task.Add(upTo - current.GetRevision() + 1)
	return send()
}

// copyBase sends the compacted part of the history, up to revision l.base. Keys that the target has and the
// snapshot lacks were deleted in that part, and are sent as deletions at the target's next revision. If that
// is below l.base, the invented revision is compacted at once. If it equals l.base, no other revision was
// missed, so it is the true revision of the deletions.
func (l loader) copyBase(ctx context.Context) error {
	deleted, err := l.targetKeys(ctx)
	if err == nil && len(deleted) > 0 {
		err = l.scan(0, l.base, func(event *mvccpb.Event, _ int64) error {
			delete(deleted, string(event.GetKv().GetKey()))
			return ctx.Err()
		})
	}
	if err != nil {
		return err
	}
	l.writer.beginBase(l.base)
	if err := l.copy(ctx, l.head, l.base, slices.Sorted(maps.Keys(deleted))); err != nil {
		return err
	}
	l.writer.completeBase(l.base)
	return nil
}

// targetKeys returns the keys that exist on the target.
func (l loader) targetKeys(ctx context.Context) (map[string]bool, error) {
	const pageKeys = 10_000 // without their values
	keys := map[string]bool{}
	request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true, Limit: pageKeys}
	for {
		page, err := connect.Call(ctx, l.log, "list the target's keys", pb.NewKVClient(l.target).Range, request)
		for _, kv := range page.GetKvs() {
			keys[string(kv.GetKey())] = true
		}
		if !page.GetMore() {
			return keys, err
		}
		request.Key = keyAfter(page)
	}
}
