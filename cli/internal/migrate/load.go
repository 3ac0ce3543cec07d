package migrate

import (
	"context"
	"maps"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// load brings the target to the state of a snapshot, by adding the rows above the target's revision.
//
// That also works for a target that has a part of an older snapshot, or whose next revisions the source
// has compacted. A compaction only removes rows, so the target already has all that the snapshot has up
// to the target's revision. It lacks only the deletions that were compacted, which load reconstructs.
func (c *copier) load(ctx context.Context, snapshot *follow.Snapshot) (err error) {
	c.writer.setLoading(true)
	if err := c.writer.flush(ctx); err != nil {
		return err
	}
	target := c.writer.state()
	l := loader{
		copier: c, snapshot: snapshot, head: target.GetRevision(),
		base: max(snapshot.CompactRevision, target.GetState().GetBaseRevision()),
	}
	deleted, err := l.checkSnapshot(ctx, target)
	if err != nil {
		return err
	}
	if complete(target) {
		if l.leases, err = c.target.leases(ctx); err != nil {
			return err
		}
		maps.Copy(l.leases, snapshot.Leases)
	}
	c.writer.setAuth(snapshot.Auth) // first, so that the keys are never readable without it
	if err := c.writer.flush(ctx); err != nil {
		return err
	}
	// The target can be promoted or restored before the last row has arrived, so it needs the leases
	// now. Those that have ended stay until the rows that delete their keys are copied.
	for id, ttl := range snapshot.Leases {
		c.writer.setLease(id, ttl)
	}
	l.task = c.progress.Start("copying the snapshot", progress.Revisions, snapshot.Revision-l.head)
	defer l.task.End()
	if err := l.copyBase(ctx, deleted); err != nil {
		return err
	}
	if err := l.copy(ctx, max(l.head, l.base), snapshot.Revision, nil); err != nil {
		return err
	}
	c.writer.replaceLeases(snapshot.Leases)
	c.writer.setCurrent(snapshot.Began, false)
	c.writer.setLoading(false)
	return c.writer.flush(ctx)
}

// loader copies the key bucket of one snapshot.
type loader struct {
	*copier
	snapshot *follow.Snapshot
	// head is the target's revision at the start. base is the revision up to which compaction has left gaps
	// in the history.
	head, base int64
	// leases holds those of a target that began with a complete state, and must keep one. Otherwise it is nil.
	leases map[int64]int64
	task   *progress.Task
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
		return l.writer.addRevision(ctx, current, l.snapshot.Time)
	}
	err := l.snapshot.Scan(after, upTo, func(event *mvccpb.Event, sub int64) error {
		if len(event.GetKv().GetKey()) == 0 {
			return nil
		}
		// A lease that began and ended since the target's revision is on neither side. Without it, this key would
		// never expire if the target were promoted before the key's deletion.
		if id := event.GetKv().GetLease(); id != 0 && l.leases != nil && l.leases[id] == 0 {
			l.leases[id] = history.EstimatedTTL
			l.writer.setLease(id, history.EstimatedTTL)
		}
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
func (l loader) copyBase(ctx context.Context, deleted []string) error {
	if l.base <= l.head {
		return nil
	}
	atOnce, err := l.fitsOneStep(ctx, deleted)
	if err != nil {
		return err
	}
	l.writer.beginBase(l.base, atOnce)
	if err := l.copy(ctx, l.head, l.base, deleted); err != nil {
		return err
	}
	l.writer.completeBase(l.base)
	return l.writer.flush(ctx)
}

// fitsOneStep reports whether the target should apply the compacted part at once. It then never has a state that the
// source did not have, but its members hold that part in memory.
func (l loader) fitsOneStep(ctx context.Context, deleted []string) (bool, error) {
	if l.leases == nil || !l.standby {
		return false, nil
	}
	const rowBytes = 128 // a member's memory for a row, besides its key and value
	var size int64
	for _, key := range deleted {
		size += int64(rowBytes + len(key))
	}
	err := l.snapshot.Scan(l.head, l.base, func(event *mvccpb.Event, _ int64) error {
		size += int64(rowBytes + len(event.GetKv().GetKey()) + len(event.GetKv().GetValue()))
		return ctx.Err()
	})
	if size > l.atomicBytes {
		l.log.Warn("the missed changes exceed --atomic-catch-up-bytes; do not stop this command until they are copied",
			"bytes", size)
	}
	return size <= l.atomicBytes, err
}
