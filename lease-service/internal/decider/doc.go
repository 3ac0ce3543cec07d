// Package decider makes an instance's decisions: whether to acknowledge a keepalive, when a lease
// has expired, and what its deadline is after a change of owner. It combines package assignment
// (ownership) and package expiry (timers).
//
// It does no I/O. Times are arguments, read from the instance's own clock, and effects are returned
// as data.
//
// # Guarantees
//
// When it decides to expire a lease in an epoch, the TTL has passed since the client sent every
// keepalive that any instance acknowledged in that epoch or an earlier one. From the decision until
// its outcome is known, it acknowledges no keepalive of the lease. The consensus tier rejects the
// decision if the epoch has changed. The service's DESIGN.md has the proof.
//
// # Requirements
//
//   - Methods are not safe for concurrent use.
//   - The time passed to a method must be read after the relevant message arrived; a stale reading
//     would shorten the lease by the length of a pause. The time of a change, table or confirmation
//     must not precede that of any earlier keepalive, so read it after taking the lock.
//   - Changes must arrive in lease sequence order, and a table must be from a single sequence.
//   - An acknowledgement may be sent late, because it counts from the keepalive's arrival, but the
//     caller must first check Holds again with a fresh time.
//   - Call Tick at least every TickEvery. Propose each Decision repeatedly until Outcome is called
//     or the epoch changes.
package decider
