package history

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/api"
)

// selection returns a checksum of the keys that the part has of its revision. It does not depend on the
// prefix that has selected them.
func (p Part) selection() uint32 {
	return crc32.ChecksumIEEE(fmt.Appendf(nil, "%d %s", p.Change.Keys(), p.Change.Key))
}

// Selects reports whether the change is an undo that has selected exactly these parts of a revision.
func (c Change) Selects(parts []Part) bool {
	var selection uint32
	for _, part := range parts {
		selection ^= part.selection()
	}
	return len(parts) > 0 && selection == c.Undo.GetProgress().GetSelection()
}

// Unfinished returns the newest undo of a revision among the recent changes of the ranges, if a run with
// the given Leases has more to write. Otherwise it returns the zero Change. latest is the revision of
// the last change of any kind.
func (c *Cluster) Unfinished(
	ctx context.Context, ranges []api.Range, leases Leases,
) (undo Change, latest int64, _ error) {
	const recent = 200
	for _, keys := range ranges {
		seen := 0
		for change, err := range c.Changes(ctx, Query{Keys: keys, Limit: recent, NeedsTimes: true}) {
			if _, cut := errors.AsType[*CutError](err); err != nil && !cut {
				return Change{}, 0, err
			}
			latest = max(latest, change.Revision)
			if IsUndo(change.Undo) && change.Revision > undo.Revision {
				undo = change
			}
			seen++
			if IsUndo(change.Undo) || seen == recent {
				break
			}
		}
	}
	progress := undo.Undo.GetProgress()
	unfinished := progress.GetMore() || progress.GetSkippedLeased() && leases == IncludeLeases
	if !unfinished || undo.Undo.GetReverts() == 0 {
		return Change{}, latest, nil
	}
	return undo, latest, nil
}

// withEarlierRuns returns a part that also has the interrupted runs which a [Transfer] has continued. It looks for
// them among the recent changes of the part's keys, back to the first one with another label.
func (p Part) withEarlierRuns(ctx context.Context, source Source) (Part, error) {
	if p.Change.Undo == nil || IsUndo(p.Change.Undo) {
		return p, nil
	}
	const recent = 1000
	seen := 0
	q := Query{Keys: p.Keys, Until: p.Change.Revisions()[0] - 1, Limit: recent}
	for earlier, err := range source.Changes(ctx, q) {
		if _, cut := errors.AsType[*CutError](err); err != nil && !cut {
			return p, err
		}
		if earlier.Undo != nil {
			if !p.Change.continues(earlier) {
				break
			}
			p.Change = p.Change.join(earlier)
		}
		seen++
		if seen == recent {
			break
		}
	}
	return p, nil
}

// continues reports whether an earlier change is an unfinished run of the same transfer.
func (c Change) continues(earlier Change) bool {
	progress := earlier.Undo.GetProgress()
	return !IsUndo(earlier.Undo) && progress.GetMore() &&
		progress.GetSelection() == c.Undo.GetProgress().GetSelection()
}

// join returns the sum of the change and an earlier one. Both must have labels.
func (c Change) join(earlier Change) Change {
	c.resumed = true
	c.addCounts(earlier)
	c.Undo = proto.CloneOf(c.Undo)
	c.Undo.Revisions = slices.Concat(earlier.Revisions(), c.Revisions())
	c.Undo.Incomplete = c.Undo.GetIncomplete() || earlier.Undo.GetIncomplete()
	return c
}
