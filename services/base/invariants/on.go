//go:build invariants || race

package invariants

// Enabled is true in a build that checks invariants.
const Enabled = true

// Rising checks that a sequence of revisions never goes back. It starts at 0, and takes no memory in a build
// without checks.
type Rising struct{ last int64 }

// Above records the next revision, which must be higher than the previous one.
func (r *Rising) Above(revision int64, violation string) {
	Check(revision > r.last, violation)
	r.last = revision
}

// AtLeast records the next revision, which may also equal the previous one.
func (r *Rising) AtLeast(revision int64, violation string) {
	Check(revision >= r.last, violation)
	r.last = revision
}
