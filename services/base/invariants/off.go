//go:build !invariants && !race

package invariants

// Enabled is true in a build that checks invariants.
const Enabled = false

// Rising checks a sequence of revisions in a build that checks invariants. Here it is empty.
type Rising struct{}

// Above does nothing in this build.
func (*Rising) Above(int64, string) {}

// AtLeast does nothing in this build.
func (*Rising) AtLeast(int64, string) {}
