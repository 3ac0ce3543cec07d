package history

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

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
			if change.Undo != nil && change.Revision > undo.Revision {
				undo = change
			}
			seen++
			if change.Undo != nil || seen == recent {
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
