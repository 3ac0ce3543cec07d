// Package robustness runs clusters of real processes under random faults while clients write, read,
// watch and hold leases, and checks the recorded history against every guarantee. README.md
// describes its use and the bugs it has found.
//
// A system is a cluster with relays between its processes and one member's data on a small,
// separate disk. A fault is applied to a system for a limited time and declares what must keep
// working meanwhile. The workload is unaware of faults, and the checks (package history) are
// unaware of both.
package robustness
