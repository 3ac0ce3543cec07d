// Package history records and checks what a cluster's clients observed: the timing and result of
// each operation, the responses of each watch, and the fate of each lease. It uses no network or
// clock and is unaware of injected faults, so its verdict holds whichever faults occurred.
//
// In a record, every written value is unique. Each operation has call and return times and an
// outcome: done, with a response; not done, only if the error guarantees it; or unknown. A watch
// has its request and every response in arrival order. At least one watch must have seen everything
// from revision 1.
//
// The checks, in dependency order, are:
//
//   - The watches agree on each revision, and no revision is missing (Join).
//   - Each key's create revision, version and lease follow from its events (Join).
//   - Each revision has one cause: an operation acknowledged with it, an operation of unknown
//     outcome, or the end of a lease. No acknowledged write is missing, none is applied twice, and
//     no rejected write is applied (Resolve).
//   - Every read matches the state at its revision, no read returns a future revision, and
//     serializable reads on one connection are monotonic (CheckReads, CheckFuture).
//   - Revision order respects real time (CheckOrder), and the history is linearizable against a
//     model of the key space (CheckLinearizable).
//   - No linearizable operation lacks a revision that any client had been shown, even by an event or
//     a serializable read (checkShown).
//   - Each watch is ordered, unique, reliable, atomic and bookmarkable, and has correct previous
//     values (CheckWatches).
//   - No lease expires less than its TTL after the last acknowledged keepalive was sent
//     (CheckLeases).
//   - Nodes return the same hash for the same revision (CheckHashes).
//
// An unknown outcome needs no search: the operation's values either appear in the joined history or
// do not. This keeps the linearizability check fast. Deletes have no value, so a delete of unknown
// outcome may account for one otherwise unexplained revision that deleted its keys.
package history
