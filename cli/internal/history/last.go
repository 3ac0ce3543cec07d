package history

import (
	"context"
	"fmt"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// choose is session.find, except that after an unfinished undo of the same keys, "last" still means the
// revision that this undo has begun to revert.
func (u *undoCommand) choose(
	ctx context.Context, p *proposal, ranges api.Ranges, revision int64,
) (history.Source, []history.Part, error) {
	if u.list != nil {
		parts, err := p.cluster.FindListed(ctx, ranges, u.list)
		return p.cluster, parts, err
	}
	if revision != 0 {
		return p.find(ctx, ranges, revision)
	}
	undo, latest, err := p.cluster.Unfinished(ctx, ranges, u.leases())
	if err != nil {
		return nil, nil, err
	}
	reverts := undo.Undo.GetReverts()
	if reverts == 0 {
		return p.find(ctx, ranges, 0)
	}
	if latest != undo.Revision {
		return nil, nil, fmt.Errorf(`nothing was changed: the %s is unfinished, and "last" is now revision %d; `+
			"repeat that undo with revision %d to finish it, or pass %[2]d", undoName(undo), latest, reverts)
	}
	source, parts, err := p.find(ctx, ranges, reverts)
	if err == nil && !undo.Selects(parts) {
		return p.find(ctx, ranges, 0)
	}
	p.resumes = true
	p.heading = append(p.heading, fmt.Sprintf("The last change is an unfinished %s. This finishes it.", undoName(undo)))
	return source, parts, err
}

// passOverLeased is for a last change of which the plan would write nothing. If that has only keys with a lease, it
// plans the undo of the newest change that has other keys instead. It returns what the plan reverts.
func (p *proposal) passOverLeased(
	ctx context.Context, ranges api.Ranges, source history.Source, last []history.Part,
) (history.Source, []history.Part, error) {
	revision, passed, err := p.cluster.LastWithoutLease(ctx, source, ranges, history.Newest(last).Revision)
	changes := count(int64(passed), "newer change")
	switch {
	case err != nil && passed > 0:
		return nil, nil, fmt.Errorf("after passing over %s of keys with a lease: %w", changes, err)
	case err != nil, revision == 0, passed == 0:
		return source, last, err
	}
	p.heading = append(p.heading,
		fmt.Sprintf("Passing over %s of keys with a lease, which the undo would skip.", changes))
	source, parts, err := p.find(ctx, ranges, revision)
	if err != nil {
		return nil, nil, err
	} else if len(parts) == 0 {
		return nil, nil, history.ErrReplaced
	}
	p.plan.Close()
	p.plan = p.newPlan()
	return source, parts, p.plan.AddRevert(ctx, source, parts)
}

// checkLast keeps a second "undo last" from repeating the mistake that the first one has repaired. An
// undo is taken back only if all its revisions are known and the user has seen what it is.
func (u *undoCommand) checkLast(ctx context.Context, p *proposal, source history.Source, parts []history.Part) error {
	last := history.Newest(parts)
	switch {
	case history.IsUndo(last.Undo) && u.yes:
		return fmt.Errorf("nothing was changed: the last change is already an %s; "+
			`only if that undo was a mistake, take it back with %d in place of "last"`, undoName(last), last.Revision)
	case history.IsUndo(last.Undo):
		p.heading = append(p.heading,
			"Warning: that change is itself an undo. Taking it back repeats what it has undone.")
		return nil
	case last.Undo != nil, p.plan.Counts.Writes() == 0:
		return nil
	}
	for _, part := range parts {
		doubtful, err := part.ResemblesUndo(ctx, source)
		if err == nil && !doubtful {
			doubtful, err = part.MayContinue(ctx, source)
		}
		if err != nil {
			return err
		} else if doubtful {
			return fmt.Errorf("nothing was changed: the last revision, %d, looks like an undo, "+
				`or like a part of a larger change; check "holdfast history" and pass the revision that you mean`,
				last.Revision)
		}
	}
	return u.checkUnlabelled(ctx, p, source, parts)
}

// checkUnlabelled handles a last change that may be an undo whose label was lost in a promotion, a
// restore or a compaction. etcd never has labels, so there it relies on ResemblesUndo as long as that
// has seen the whole history.
func (u *undoCommand) checkUnlabelled(
	ctx context.Context, p *proposal, source history.Source, parts []history.Part,
) error {
	for _, part := range parts {
		if possible, err := part.MayBeUndo(ctx, source); !possible {
			return err
		}
	}
	revision := history.Newest(parts).Revision
	doubt := fmt.Sprintf("this cluster has no record of whether revision %d is itself an undo", revision)
	searched, err := p.cluster.SearchesWholeHistory(ctx, source, parts[0])
	if err != nil {
		return err
	}
	if u.yes && (p.cluster.LabelsUndos() || !searched) {
		return fmt.Errorf(`nothing was changed: %s; check "holdfast history" and pass the revision that you mean`,
			doubt)
	}
	p.heading = append(p.heading, "Warning: "+doubt+".")
	return nil
}
