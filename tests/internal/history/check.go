package history

import "time"

// Check runs the checks on the whole record. It does not depend on wall-clock time, except that
// within limits the search for a linearization.
func Check(r *Record, within time.Duration) (*Joined, []Violation) {
	ops := r.Ops()
	j, violations := Join(r.Watches())
	leases := r.Leases()
	resolved, more := Resolve(ops, leases, j)
	for _, list := range [][]Violation{
		more, CheckReads(ops, j), CheckOrder(resolved), CheckFuture(ops, resolved), CheckWatches(r, j),
		CheckLeases(leases, resolved, j), CheckHashes(r.Hashes()), CheckLinearizable(resolved, within),
		checkShown(ops, r.Watches()),
	} {
		violations = append(violations, list...)
	}
	return j, violations
}
