package migration

import migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"

// This file lets a cluster that copies another serve linearizable reads. The migrator names a step whose response it
// had received before it read the source. A client's read that arrived before that step was applied is older than the
// read of the source, so a copy that has reached the latter is current enough. No clock is involved.

// Step identifies a step of an import. The zero value precedes all steps.
type Step struct{ claim, sequence uint64 }

// LastStep returns the last step that state includes.
func LastStep(state *migrationv1.State) Step {
	return Step{claimNumber(state.GetClaim()), state.GetSequence()}
}

// After reports whether s was applied after other.
func (s Step) After(other Step) bool {
	return s.claim > other.claim || s.claim == other.claim && s.sequence > other.sequence
}

// CurrentAt returns the latest step at which the source is known to have had nothing that the cluster lacks now. It is
// not stored and decides the outcome of no entry, so it is zero after a restart until the migrator names a step again.
func (im *Import) CurrentAt() Step { return im.currentAt }

// SetCurrentAt records a step of the valid claim for CurrentAt. It ignores 0, and a step that has not been applied.
func (im *Import) SetCurrentAt(sequence uint64) {
	if sequence != 0 && sequence <= im.state.GetSequence() {
		im.currentAt = Step{claimNumber(im.state.GetClaim()), sequence}
	}
}
