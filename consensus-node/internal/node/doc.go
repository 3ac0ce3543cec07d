// Package node is the state machine of a member. It applies committed entries, stores their changes,
// publishes an immutable read snapshot (View), queues the changes for the change feed (outbox), and serves
// linearizable reads.
//
// # Guarantees
//
//   - An entry is applied once: entries at or below the database's consistent index are skipped.
//   - A write's outcome is delivered only after it is in a published view and in the feed.
//   - Linearize returns a view with every write acknowledged by any member before the call.
//   - A View never changes and blocks no writer.
//   - Config.Waiting, which tracks pending proposals, is notified of every applied term and installed
//     snapshot, so that lost proposals fail promptly.
//
// # Order of one round of Apply
//
//	entries -> Machine.Apply (memory) -> Times, RunningHash -> Store.Apply (committed later) -> publish the view -> outbox -> outcomes
//
// # Caller's duties
//
// Release views promptly, and end Run before closing the store.
package node
