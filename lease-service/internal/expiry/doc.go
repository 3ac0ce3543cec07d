// Package expiry holds the timers of leases: when each one runs out, and its expiry state.
//
// It does no I/O, and times are arguments. It tracks every lease in the table, including those of
// other owners, so that a takeover needs no read. A lease uses about 110 bytes.
//
// # States
//
//	Foreign --Start--> Live --Due--> Deciding --Settle--> Gone
//	   ^                |  ^             |
//	   |               Stop Resume    Undecide, to Live
//	   |                v  |             |
//	   +----Drop-----  Stopped --Due--> Deciding
//
// The timer runs in Live and Stopped. A Stopped lease is being revoked by a client: it is not
// renewed, and expires normally if the revoke never arrives. Deciding lasts from the decision to
// expire until its outcome is known; the deadline is frozen. A Gone lease is known to be revoked
// and waits for the revoke to arrive in the lease sequence.
//
// # Guarantees
//
//   - A deadline never moves earlier in Live, Stopped or Deciding. A new lease with a reused ID
//     inherits nothing from the old one.
//   - Due returns only leases whose deadline has passed, in the order of the consensus tier's table.
//   - Renewing is O(1): the heap is fixed when the old deadline is reached, not when it moves.
//   - TakeCheckpoints returns a lease soon after its checkpoint is due (see Urgency), and never one
//     that is Fresh.
//
// # Requirements
//
// Methods are not safe for concurrent use. Use Deadline to add a TTL to a time without overflow.
package expiry
