// Package invariants has the switch of the private module's package of the same name, which this
// module cannot import. Both must use the same build tags.
package invariants
