//go:build invariants || race

package invariants

// Enabled is true in a build that checks invariants.
const Enabled = true
