// Package assignment tracks which leases an instance owns, when their former owners can no longer
// acknowledge keepalives, whether the instance itself may acknowledge now, and whether keepalives can
// reach it.
//
// It does no I/O. Times are arguments, read from the instance's own clock (CLOCK_BOOTTIME), and are
// never compared between instances.
//
// # Guarantees
//
//   - Settled is never earlier than the arrival of a keepalive of the lease that another instance
//     acknowledges. The service's DESIGN.md has the proof.
//   - An OwnershipLease, the instance's permission to acknowledge keepalives, is valid only in the epoch
//     of the last confirmed heartbeat, and only for keepalives that arrived before the removal timeout
//     minus a margin had passed since that heartbeat was sent.
//
// # Requirements
//
// The caller passes views (versions of the lease-service membership) to Adopt in lease sequence order, with a
// time read after the view arrived. The time of a heartbeat must be read before it is sent. Methods are not
// safe for concurrent use.
package assignment
