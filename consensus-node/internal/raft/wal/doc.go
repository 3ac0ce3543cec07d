// Package wal implements the on-disk Raft log. It stores one node's entries, hard state and
// snapshot records in a dedicated directory.
//
// # Guarantees
//
//   - Once Append with sync, RecordSnapshot or Close returns nil, its data and everything appended
//     before it survive any crash. Data appended without sync may be lost in a power failure, but
//     only from the end: Open always returns the result of a prefix of the calls.
//   - Open distinguishes a torn tail from corruption. A power failure during an append leaves a torn
//     tail, which Open truncates silently. For anything else, Open modifies nothing and returns a
//     [DamageError] with the file, the offset and the last intact index. [Salvage] and [Rebuild] recover
//     what is left of such a log for a new cluster.
//   - After a failed write or sync, every call returns that error. The Log never retries on pages
//     that the kernel may have dropped. Open rewrites the unconfirmed tail before treating it as
//     durable, because the page cache may hold bytes that the previous process failed to sync.
//
// # Caller's duties
//
//   - Batch pending work into one Append. Each call is one group and at most one sync.
//   - Pass sync == false only if Raft does not need durability, that is, for a hard state in which
//     only the commit index changed.
//   - Exit the process on the first error, calling nothing but Close.
//   - Call Prepare from another goroutine whenever Wanted signals. Otherwise appends block while a
//     rotation creates the next segment's file.
//   - Call Confirm when idle (about 100 ms without an append), so that corruption of the last
//     synced group is detectable too.
//   - Call RecordSnapshot(m) only once everything up to m.Index is durable in the database, or in a
//     received snapshot that the next start will find. Then call Release with the highest index
//     that followers allow.
//   - The hard state's commit index may lag behind the applied index. Start with the larger of it
//     and the database's consistent index, and reject a consistent index beyond the last entry.
//
// # Format
//
// All integers are little-endian. The directory holds segments named by sequence number (16 hex
// digits and ".log"), spare files with arbitrary content ("*.spare"), unfinished files ("*.tmp")
// and LOCK. A segment has a fixed, preallocated size and contains:
//
//	header (128 bytes): magic, version, cluster, node, incarnation, sequence, salt, size, end of the
//	                    opening group, end and checksum of the previous segment, CRC32C
//	opening group:      the last index, hard state and snapshot record at the start of the segment
//	groups:             back to back, each starting at a multiple of 8
//	seal:               an empty group that ends a full segment
//
// A group is a 48-byte header followed by records, and is accepted or discarded as a whole. The
// header holds the magic, kind, sequence, the group's own offset, the offset known to be durable
// when it was written, the length of its records, the running checksum, the record count and its
// own CRC32C. A record is a CRC32C, length, type and payload, padded with zeros to a multiple of 8.
// Each record's CRC32C continues that of the preceding bytes, starting at the segment header, so a
// record is valid only at its position. A random per-segment salt seeds every CRC32C, so neither
// stale bytes in a recycled file nor bytes in a user's value can pass for a group.
//
// That is version 1. In a segment of version 2, which only a log that compresses creates, a group may
// instead have one record that holds its records in compressed form: a byte that is 1 if it starts a
// Zstandard frame, their size (4 bytes), and the frame's next blocks. Each segment and each process starts
// a new frame, so a lost tail or a released segment is never referred to.
//
// # Torn tail or corruption
//
// Unsynced groups may reach the disk in any order, so valid records after a bad one do not prove
// corruption. Instead, every group carries a durability claim: the offset up to which the segment
// was durable when the group was written. A bad record is corruption exactly when a later intact
// group in the segment claims durability beyond it; otherwise the log ends there. The segment
// header claims the opening group. Every segment but the last is claimed in full by its own seal
// and by its successor's header.
//
// The claim for the last synced group is in the next group, which usually holds the commit index.
// If none follows, Confirm appends an empty group. Neither is synced, so a write costs one flush.
// That is safe because a claim covers only what was synced before the claim was written, and a torn
// claim is a torn tail like any other. A claim survives the end of the process, and reaches the disk
// with the next sync or the kernel's writeback. If the power fails before that, and the last synced
// group is also damaged, that group passes for a torn tail. Close claims everything and syncs the claim.
//
// A new segment is written and synced under a temporary name and then renamed. Only then is the old
// segment sealed. A segment with its final name and a bad header is therefore corrupt, as is a
// sealed segment without a successor. A missing seal is repaired if the successor is still empty,
// and is corruption otherwise.
package wal
