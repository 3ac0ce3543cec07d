package history

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/api"
)

// GapError says that the keys which a revision has deleted may have been created and deleted again, in
// revisions that can no longer be read.
type GapError struct {
	Revision int64
	// First and Last are the missing revisions.
	First, Last int64
}

func (e *GapError) Error() string {
	return fmt.Sprintf("cannot prove that no client has deleted the keys again since revision %d: "+
		"revisions %d to %d are compacted in the cluster, and missing from that timeline of the backup",
		e.Revision, e.First, e.Last)
}

// laterWrites says what has happened to the keys that a change in a backup has deleted. A key that does
// not exist has no revision that would show it. The zero value knows of no writes.
type laterWrites struct {
	// last maps each of the keys to the last revision that has changed it since, or to 0.
	last map[string]int64
	// undos has those revisions that the cluster knows to be undos.
	undos map[int64]bool
	// gap is a *GapError if the writes are not all known.
	gap error
}

// byClient reports whether a key has been changed since, and the last such change is no known undo.
func (l *laterWrites) byClient(key []byte) bool {
	revision := l.last[string(key)]
	return revision != 0 && !l.undos[revision]
}

func (l *laterWrites) add(event *mvccpb.Event) bool {
	key := string(event.GetKv().GetKey())
	if revision, deleted := l.last[key]; deleted {
		l.last[key] = max(revision, event.GetKv().GetModRevision())
	}
	return true
}

// read finds the writes after a part, up to the cluster's revision head. It reads from the timeline
// what the cluster has compacted.
func (l *laterWrites) read(ctx context.Context, c *Cluster, t Timeline, part Part, head int64) error {
	l.last = map[string]int64{}
	for event, err := range part.Events(ctx, t) {
		if err != nil {
			return err
		}
		if After(event) == nil {
			l.last[string(event.GetKv().GetKey())] = 0
		}
	}
	q := Query{Keys: part.narrowed(), Since: part.Change.Revision, Until: head}
	oldest, err := l.readCluster(ctx, c, q)
	if err != nil {
		return err
	}
	q.Until = min(oldest, t.Last)
	if err := l.readBackup(ctx, c, t, q); err != nil {
		if _, foreign := errors.AsType[*ForeignError](err); !foreign {
			return err
		}
		q.Until = q.Since // the cluster may have abandoned the rest of the timeline
	}
	if oldest-q.Until > 1 { // one revision cannot hide both a key's return and a later deletion
		l.gap = &GapError{Revision: q.Since, First: q.Until + 1, Last: oldest}
	}
	return l.readUndos(ctx, c, q.Keys, oldest)
}

// readCluster adds the query's events that the cluster still has, and returns the revision before them.
func (l *laterWrites) readCluster(ctx context.Context, c *Cluster, q Query) (oldest int64, _ error) {
	for q.Since < q.Until {
		err := c.search(ctx, q, l.add)
		cut, compacted := errors.AsType[*CutError](err)
		if !compacted {
			return q.Since, err
		}
		q.Since = cut.Oldest
	}
	return q.Until, nil
}

func (l *laterWrites) readBackup(ctx context.Context, c *Cluster, t Timeline, q Query) error {
	if q.Since >= q.Until {
		return nil
	}
	if err := c.Prove(ctx, t, q.Keys, q.Until); err != nil {
		return err
	}
	for event, err := range t.Events(ctx, q) {
		if err != nil {
			return err
		}
		l.add(event)
	}
	return nil
}

// readUndos asks the cluster about the last writes that follow its oldest revision.
func (l *laterWrites) readUndos(ctx context.Context, c *Cluster, keys api.Range, oldest int64) error {
	q := Query{Keys: keys, Since: oldest, Until: oldest, NeedsTimes: true}
	for _, revision := range l.last {
		if revision > oldest {
			q.Until = 0 // an undo is listed at its last revision, which may be any later one
		}
	}
	l.undos = map[int64]bool{}
	for change, err := range c.Changes(ctx, q) {
		if _, cut := errors.AsType[*CutError](err); err != nil && !cut {
			return err
		}
		for _, revision := range change.Undo.GetRevisions() {
			l.undos[revision] = IsUndo(change.Undo)
		}
	}
	return nil
}
