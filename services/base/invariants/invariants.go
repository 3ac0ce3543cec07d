// Package invariants checks conditions that only a bug can violate.
//
// The checks panic in builds with the tag "invariants" or with the race detector. In
// other builds the compiler removes them, so they must not guard against bad input or damaged data.
package invariants

// Check panics with the description of the violation unless the condition holds. If the condition is
// expensive to compute, test Enabled first.
func Check(holds bool, violation string) {
	if Enabled && !holds {
		panic("invariant violated: " + violation)
	}
}
