package history

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/api"
)

// Timeline is one unbroken run of history in a backup. Its Source reads nothing else.
type Timeline struct {
	Source

	ID uint32
	// ClusterID and Generation are those of the cluster that was backed up, or 0 if they are unknown.
	ClusterID, Generation uint64
	// Last is the newest revision, and LastTime the moment up to which the timeline has all changes.
	Last     int64
	LastTime time.Time
}

// ForeignError says that a revision of a backup is not known to be a part of a cluster's history.
type ForeignError struct {
	Revision int64
	// Reason is a clause.
	Reason string
}

func (e *ForeignError) Error() string {
	return fmt.Sprintf("cannot prove that revision %d of the backup belongs to this cluster's history: %s",
		e.Revision, e.Reason)
}

// Prove returns a *ForeignError unless the cluster once had the timeline's state of some keys at a
// revision. A restored cluster keeps its ID and reuses revisions, so those prove nothing. One of these does:
//
//   - The cluster still has the revision, and agrees with the timeline; see proveAt.
//   - It has compacted the revision, is still in the timeline's generation, has reached its end,
//     and has no key that contradicts it. A data directory that was put back keeps its generation.
//   - Its oldest state agrees with the timeline; see proveByOldest.
func (c *Cluster) Prove(ctx context.Context, t Timeline, keys api.Range, revision int64) error {
	head, err := c.head(ctx, keys)
	if err != nil {
		return err
	}
	if revision > head {
		const reason = "the cluster is only at revision %d, so it was restored or is another one"
		return &ForeignError{revision, fmt.Sprintf(reason, head)}
	}
	if c.sameGeneration(t) {
		_, err = c.agree(ctx, t, keys, revision, revision)
	} else {
		err = c.proveAt(ctx, t, keys, revision)
	}
	for {
		cut, compacted := errors.AsType[*CutError](err)
		if !compacted || cut.Timeline != 0 {
			return err
		}
		err = c.proveByOldest(ctx, t, keys, revision, cut.Oldest)
	}
}

// ProvePoint is [Cluster.Prove] for a point of the timeline. It also returns an error unless the cluster's
// history was at the point's revision at the point's time. The revision alone is not enough if the history
// went on elsewhere, as it does after a promotion while the old primary is still backed up.
func (c *Cluster) ProvePoint(ctx context.Context, t Timeline, keys api.Range, at Point) error {
	if err := c.Prove(ctx, t, keys, at.Revision); err != nil {
		return err
	}
	unproved := &UnplacedError{Lowest: at.Revision, Text: fmt.Sprintf("the backup was at revision %d at %s, "+
		"but this cluster's history may have had later changes by then", at.Revision, FormatTime(at.Time))}
	switch {
	case at.Time.IsZero(), at.Revision == c.revision:
		return nil
	case at.Revision == 1 && c.copy != nil: // the backup may be of a standby before its first copy
		return unproved
	case !c.restoredSince(t), c.copy == nil && at.Time.UnixNano() < int64(c.generation):
		return nil
	}
	// The next revision must be later than the time, by the cluster's record or by the backup's.
	own, err := c.resolve(ctx, When{Time: at.Time, WholeSecond: at.WholeSecond})
	uncertain, bounded := errors.AsType[*UncertainError](err)
	if err == nil && own.Revision <= at.Revision || bounded && uncertain.Highest <= at.Revision {
		return nil
	}
	if at.Revision >= t.Last {
		return unproved
	}
	err = c.Prove(ctx, t, keys, at.Revision+1)
	if _, foreign := errors.AsType[*ForeignError](err); foreign {
		return unproved
	}
	return err
}

// restoredSince reports whether the timeline is known to be of another cluster or generation.
func (c *Cluster) restoredSince(t Timeline) bool {
	return t.ClusterID != c.id || t.Generation != 0 && c.generation != 0 && t.Generation != c.generation
}

func (c *Cluster) sameGeneration(t Timeline) bool {
	return t.ClusterID == c.id && t.Generation == c.generation && t.Generation != 0
}

// proveAt compares all keys at a revision. Any two clusters agree where neither has a key, so an empty
// state needs a revision next to it that agrees too.
func (c *Cluster) proveAt(ctx context.Context, t Timeline, keys api.Range, revision int64) error {
	shared, _, err := c.agreeWidely(ctx, t, keys, revision, revision)
	if err != nil || shared > 0 {
		return err
	}
	var result error = &ForeignError{revision, "they have no key in common there that this user may read"}
	for _, at := range []int64{revision - 1, revision + 1} {
		if at < 1 || at > min(t.Last, c.revision) {
			continue
		}
		shared, _, err := c.agreeWidely(ctx, t, keys, revision, at)
		if err == nil && shared > 0 {
			return nil
		}
		if cut, ok := errors.AsType[*CutError](err); ok && cut.Timeline == 0 {
			result = cut // the revision is the cluster's oldest
		}
	}
	return result
}

// agreeWidely is agree for all keys or, if the user may not read those, for the given ones.
func (c *Cluster) agreeWidely(
	ctx context.Context, t Timeline, keys api.Range, revision, at int64,
) (shared int64, all bool, err error) {
	shared, err = c.agree(ctx, t, Prefix(""), revision, at)
	if !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		return shared, true, err
	}
	shared, err = c.agree(ctx, t, keys, revision, at)
	return shared, false, err
}

// proveByOldest compares the timeline with the oldest state of the cluster. That must have a key that
// the timeline wrote at the revision or later. If nothing says that the cluster was restored, it
// suffices that the timeline has that whole state, or is of the cluster's generation.
func (c *Cluster) proveByOldest(ctx context.Context, t Timeline, keys api.Range, revision, oldest int64) error {
	shared, all, err := c.agreeWidely(ctx, t, keys, revision, oldest)
	if _, differs := errors.AsType[*ForeignError](err); differs { // they may have parted after the revision
		t.Last = revision
		if shared, _, err := c.agreeWidely(ctx, t, keys, revision, oldest); err == nil && shared == revision {
			return nil
		}
	}
	whole := all && t.Last >= oldest
	restored := c.restoredSince(t)
	switch {
	case err != nil, shared >= revision, whole && !restored, c.sameGeneration(t) && t.Last <= c.revision:
		return err
	case restored:
		return &ForeignError{revision, "the cluster was restored since, or is another one"}
	}
	return &ForeignError{revision, fmt.Sprintf("the cluster's history begins at revision %d, and none of the keys "+
		"that this user may read there was written in the backup's revisions %d to %d", oldest, revision, t.Last)}
}

// agree compares the cluster at revision at with the timeline, as far as that reaches. It returns the
// newest revision that wrote a key which both have, or a *ForeignError for revision if they differ.
func (c *Cluster) agree(
	ctx context.Context, t Timeline, keys api.Range, revision, at int64,
) (shared int64, err error) {
	ours := c.at(at, keys)
	// A view of a backup is expensive, so a compaction is looked for first.
	if _, err := ours.Get(ctx, [][]byte{[]byte(keys.Key)}); err != nil {
		return 0, err
	}
	reached := min(at, max(t.Last, revision))
	err = t.View(ctx, When{Revision: reached}, keys, func(theirs State) error {
		for d, err := range Compare(theirs.Scan(ctx), ours.Scan(ctx)) {
			switch {
			case err != nil:
				return err
			case !CanFollow(VersionOf(d.Then), reached, VersionOf(d.Now), at):
				const reason = "the cluster was restored or is another one, because %q differs at revision %d"
				return &ForeignError{revision, fmt.Sprintf(reason, d.Key(), reached)}
			case d.Now.GetModRevision() <= reached:
				shared = max(shared, d.Now.GetModRevision())
			}
		}
		return nil
	})
	return shared, err
}
