package replay

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// ErrNotOwner means that a cluster must not begin a timeline in an archive, which holds the backup of another.
var ErrNotOwner = errors.New("check --endpoints, or pass another bucket or prefix as --to")

// evidence is what is known about a cluster that wants to take over an archive. A generation of 0 has no number.
type evidence struct {
	follow.Identity
	origin                    follow.Origin
	revision, compactRevision int64
	// standbyWrites is set if the last segment is from a standby of this cluster that has not been promoted.
	standbyWrites bool
	// timelines holds those that have a write, the oldest first.
	timelines []timelineEvidence
}

// timelineEvidence is what is known about one timeline, and about its relation to the cluster.
type timelineEvidence struct {
	end
	generation uint64
	// generationLost is set if damage hides whether the timeline has a generation.
	generationLost bool

	// The results of comparing keys are all false until that is done.
	//
	// equalKeys: the cluster had exactly the timeline's keys where the two would have parted. sharedKey: one key is
	// identical, and none contradicts the timeline. noContradiction: no key contradicts its end, although a compaction
	// may have removed the others. damaged: no revision of the timeline could be replayed.
	equalKeys, sharedKey, noContradiction, damaged bool
}

// verdict says whether a cluster may take over an archive.
type verdict string

const (
	accepted  verdict = "accepted"
	replaced  verdict = "replaced"
	unrelated verdict = "unrelated"
)

// decide is the table "Which cluster may take over" in DESIGN.md, with one case for each row. Further results of
// comparing keys can only turn unrelated into accepted.
func (e evidence) decide() verdict {
	some := func(is func(timelineEvidence) bool) bool { return slices.ContainsFunc(e.timelines, is) }
	switch {
	case e.standbyWrites && e.Generation != 0:
		return accepted
	case e.wasReplaced():
		return replaced
	case e.lastClusterID() == 0:
		return accepted
	case some(func(t timelineEvidence) bool { return e.origin.Includes(t.generation) }):
		return accepted
	case e.origin.BeganEmpty && !some(func(t timelineEvidence) bool { return t.generationLost }):
		return unrelated
	case some(func(t timelineEvidence) bool { return t.equalKeys }):
		return accepted
	case some(func(t timelineEvidence) bool { return t.sharedKey }):
		return accepted
	case e.mayHaveWritten(e.last()) && (e.last().noContradiction || e.last().generationLost && e.compactedLast()):
		return accepted
	case some(func(t timelineEvidence) bool { return e.mayHaveWritten(t) && t.damaged }):
		return accepted // the damage that prevents a comparison must not also prevent a new snapshot
	}
	return unrelated
}

// wasReplaced reports whether the cluster wrote a timeline, and a generation outside its origin has overtaken it, as
// after a forced promotion. A standby, or the target of an aborted migration, is never ahead of its source.
func (e evidence) wasReplaced() bool {
	wrote := slices.ContainsFunc(e.timelines, func(t timelineEvidence) bool { return t.generation == e.Generation })
	if !wrote || e.Generation == 0 {
		return false
	}
	return !e.origin.Includes(e.last().generation) && e.last().LastRevision > e.revision
}

// mayHaveWritten reports whether a timeline has the cluster's ID, and no generation that would distinguish the two.
func (e evidence) mayHaveWritten(t timelineEvidence) bool {
	return t.generation == 0 && t.ClusterID == e.ClusterID
}

// last returns the last timeline. There must be one.
func (e evidence) last() timelineEvidence { return e.timelines[len(e.timelines)-1] }

// compactedLast reports whether the cluster is compacted beyond the end of the last timeline.
func (e evidence) compactedLast() bool { return e.compactRevision > e.last().LastRevision }

// lastClusterID returns the ID of the last cluster that the timelines name, or 0 if no intact segment names one.
func (e evidence) lastClusterID() (id uint64) {
	for _, t := range e.timelines {
		id = cmp.Or(t.ClusterID, id)
	}
	return id
}

// refusal returns nil if the cluster is accepted, and otherwise ErrNotOwner with the reason.
func (e evidence) refusal() error {
	switch result, owner := e.decide(), e.lastClusterID(); {
	case result == accepted:
		return nil
	case result == replaced:
		return fmt.Errorf("this cluster was replaced by a promotion or a restore: the bucket continues with "+
			"cluster %x, at revision %d of timeline %d: %w",
			e.last().ClusterID, e.last().LastRevision, e.last().timeline.ID, ErrNotOwner)
	case owner == e.ClusterID:
		return fmt.Errorf("the bucket holds the backup of another cluster with the same ID %x, or of this one before "+
			"it was emptied, and nothing shows that this one was restored or copied from it: %w", owner, ErrNotOwner)
	default:
		return fmt.Errorf("the bucket holds the backup of cluster %x, and nothing shows that cluster %x was restored "+
			"or copied from it: %w", owner, e.ClusterID, ErrNotOwner)
	}
}
