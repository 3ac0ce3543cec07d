// Package mvcc implements the multi-version key space of a consensus node: the state of every key
// at every uncompacted revision, with the semantics, fields, errors and revision numbers of etcd
// 3.7.
//
// It is a pure core with no files, goroutines, clocks or loggers. It holds only the index, which
// maps keys to their revisions. Stored key-values are read through an interface (Values), and the
// changes made by a write are returned as data (Effects).
//
// # Guarantees
//
//   - The result of a write depends only on the State, the request and Leases. Two nodes that apply
//     the same requests produce the same responses, revisions and effects.
//   - A request that returns a gRPC status error has changed nothing.
//   - A View is immutable. Taking one is O(1), and any goroutine may use it concurrently with the
//     writer.
//   - Logical compaction is immediate (Compact) and physical compaction runs in bounded steps
//     (CompactStep). No response or hash depends on the progress of those steps.
//
// # Caller's duties, in order for each write
//
//  1. Call the methods of a State from one goroutine at a time.
//  2. Validate the request with CheckRange, CheckPut, CheckDelete or CheckTxn before proposing it.
//  3. Store Effects.Writes in order under their bucket keys (AppendBucketKey). They must be
//     readable through Values before the next write is applied and before a View that includes them
//     is published.
//  4. Apply Effects.Detach to the lease table first, then Effects.Attach. After DeleteKeys, remove
//     the lease with its attachments instead.
//  5. Exit the process on an error without a gRPC status. Such an error comes from Values: storage
//     has failed and the request may be partly applied.
//
// A View must be used with matching Values, which still hold every entry that CompactStep returned
// after the View was taken. To ensure this, open a bbolt read transaction together with the View,
// or check that no drop has been executed since. Key-values returned by Values are shared with
// responses and events and must not be modified. The same applies to the keys and values of a
// request once it has been passed to a State.
//
// # Memory
//
// A key with one revision costs its length plus 22 to 30 bytes, and 8 more with a lease. Each further
// uncompacted revision costs about 10 bytes, or up to twice that in a long history's spare capacity. A
// tombstone costs as much as a put until it is compacted. A revision freed by compaction costs 24
// bytes until it is dropped, and at most a million are buffered.
//
// A write copies the histories of one leaf of the index, and also its keys if it adds one. After a View
// is taken, the first write below a branch copies that branch too. Writes between two Views share
// those copies.
//
// # Time
//
// A range with a limit takes time in proportion to the keys up to that limit, and its count takes
// logarithmic time. The first count at an older revision also visits the leaves that have changed since.
package mvcc
