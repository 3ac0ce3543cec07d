package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// planRevert plans the undo of a revision, of the list of revisions or, for 0, of the last change.
func (u *undoCommand) planRevert(ctx context.Context, p *proposal, revision int64) error {
	ranges := api.Ranges{history.Prefix(u.prefix)}
	source, parts, err := u.choose(ctx, p, ranges, revision)
	if denied(err) && u.prefix == "" {
		if ranges, err = p.cluster.Readable(ctx); err == nil {
			source, parts, err = u.choose(ctx, p, ranges, revision)
			p.heading = append(p.heading, "Only the keys that this user may read are considered.")
		}
	}
	if err != nil {
		return err
	}
	if len(parts) == 0 {
		return u.notFound(revision)
	}
	if err := p.plan.AddRevert(ctx, source, parts); err != nil {
		return err
	}
	isLast := revision == 0 && u.list == nil && !p.resumes
	if isLast && p.plan.Counts.Writes() == 0 && !u.includeLeased {
		if source, parts, err = p.passOverLeased(ctx, ranges, source, parts); err != nil {
			return err
		}
	}
	u.describeParts(ctx, p, parts)
	if isLast {
		if err := u.checkLast(ctx, p, source, parts); err != nil {
			return err
		}
	}
	if u.list != nil || p.backup != nil {
		return nil
	}
	rest, err := p.cluster.RestOfMove(ctx, parts)
	if rest != nil {
		return fmt.Errorf("nothing was changed: revision %d is a part of a larger move, which is taken back only "+
			`whole; run the "holdfast undo" that the move has printed, whose list seems to be %s; `+
			"to take back only this revision, pass %[1]d-%[1]d",
			history.Newest(parts).Revision, history.ListOf(rest))
	}
	return err
}

// describeParts adds what is reverted to the heading, and records how to name it again.
func (u *undoCommand) describeParts(ctx context.Context, p *proposal, parts []history.Part) {
	p.needs = history.Newest(parts).Revision
	p.repeat = fmt.Sprint("with revision ", p.needs)
	if u.list != nil {
		p.repeat = fmt.Sprint("with the revisions ", u.list)
	}
	for _, part := range parts {
		change, at := part.Change, ""
		if !change.Time.At.IsZero() {
			at = " at " + history.FormatTime(change.Time.At)
		}
		subject := fmt.Sprint("Revision ", change.Revision)
		if u.list != nil {
			subject = "Those revisions"
		}
		p.heading = append(p.heading,
			fmt.Sprintf("%s %s%s%s.", subject, describe(change, u.prefix), at, undoNote(change)))
		p.needs = min(p.needs, change.Revisions()[0]-1)
		p.noteOtherRuns(ctx, part)
	}
}

// noteOtherRuns names recent undos with the same goal as the one that is taken back, such as a run that
// was interrupted. It ignores errors, because the plan does not depend on it.
func (p *proposal) noteOtherRuns(ctx context.Context, part history.Part) {
	undo := part.Change.Undo
	if !history.IsUndo(undo) {
		return
	}
	const recent = 200
	q := history.Query{Keys: part.Keys, Since: max(undo.GetReverts(), undo.GetReturnsTo()), Limit: recent}
	seen := 0
	for other, err := range p.cluster.Changes(ctx, q) {
		seen++
		if err != nil || seen > recent {
			return
		}
		if other.Undo != nil && undoName(other) == undoName(part.Change) &&
			other.Undo.GetFirstRevision() != undo.GetFirstRevision() {
			const note = "Revision %d is another %s, of %s. It is not taken back with this one."
			keys := count(other.Keys(), "key")
			p.heading = append(p.heading, fmt.Sprintf(note, other.Revision, undoName(other), keys))
		}
	}
}

func (u *undoCommand) notFound(revision int64) error {
	scope := "that this user may read"
	if u.prefix != "" {
		scope = "under " + showKey([]byte(u.prefix))
	}
	if u.list != nil {
		return fmt.Errorf("the revisions %s changed no key %s", u.list, scope)
	}
	if revision == 0 {
		return fmt.Errorf("no revision has changed a key %s", scope)
	}
	return fmt.Errorf("revision %d changed no key %s", revision, scope)
}

// find is history.Find, and also returns the source of the parts. A change in a backup must belong to
// the cluster's history, and be the cluster's last one too if revision is 0.
func (s session) find(
	ctx context.Context, ranges api.Ranges, revision int64,
) (history.Source, []history.Part, error) {
	source, err := s.source(ctx, history.When{Revision: revision})
	if err != nil {
		return nil, nil, err
	}
	parts, err := history.Find(ctx, source, ranges, revision)
	timeline, fromBackup := source.(history.Timeline)
	if err != nil || !fromBackup || len(parts) == 0 {
		return source, parts, err
	}
	found := history.Newest(parts).Revision
	for _, part := range parts {
		for _, at := range []int64{found, found - 1} {
			if err := s.cluster.Prove(ctx, timeline, part.Keys, at); err != nil {
				return nil, nil, err
			}
		}
	}
	own, err := history.Find(ctx, s.cluster, ranges, revision)
	cut, compacted := errors.AsType[*history.CutError](err)
	const refusal = `"last" is revision %d in the backup, but %s; pass the revision that you mean`
	switch {
	case compacted && revision != 0:
		err = nil
	case compacted && timeline.Last < cut.Oldest:
		err = fmt.Errorf(refusal, found,
			fmt.Sprint("the cluster has compacted newer changes, up to revision ", cut.Oldest))
	case compacted: // the backup stands in for all that the cluster has compacted
		err = nil
		for _, keys := range ranges {
			err = cmp.Or(err, s.cluster.Prove(ctx, timeline, keys, cut.Oldest))
		}
	case len(own) == 0:
	case revision == 0 && history.Newest(own).Revision != found:
		err = fmt.Errorf(refusal, found, fmt.Sprintf("revision %d in the cluster", history.Newest(own).Revision))
	case own[0].Change.Undo != nil: // only the cluster knows its other revisions
		return s.cluster, own, nil
	default:
		for i := range parts {
			parts[i].Change.UndoKnown = own[0].Change.UndoKnown
		}
	}
	return source, parts, err
}
