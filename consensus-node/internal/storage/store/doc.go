// Package store manages the database file of a consensus node: a bbolt file with etcd's bucket and
// key schema, plus Holdfast's own buckets, whose names start with "holdfast_". It does not
// interpret keys; package mvcc does.
//
// # Guarantees
//
//   - Apply does not wait for the disk. Its changes are visible to every Reader opened after it
//     returns. A committer goroutine writes them to bbolt in the background, many entries per
//     transaction.
//   - A transaction ends at an entry boundary and stores the index, term and ConfState of its last
//     entry. After a crash, the file therefore reflects a known prefix of the log.
//   - Durable is the index up to which the file is fsynced. The log must not be truncated beyond
//     it.
//   - A Reader is an immutable snapshot of committed and uncommitted changes. Opening and using one
//     takes no lock that the writer holds.
//   - A DBSnapshot is a database snapshot from one bbolt transaction, which also supplies its index,
//     term and ConfState.
//   - Defragment rewrites the file without its free pages while the Store stays in use, and
//     replaces the old file atomically. A crash leaves one of the two intact.
//   - A failed commit or fsync is fatal: OnFailure is called once, and every later write returns
//     the error. There is no retry, because after a failed fsync the kernel may treat lost pages as
//     clean. The exception is a write that fails for lack of space, which is retried until space is
//     available.
//   - DBSnapshot.Verify and VerifyFile check every page and row, and the checksum. Damage reports
//     corruption that Open, a verification, Scrub or a read found in the open file.
//
// # Caller requirements
//
//  1. Call Apply and Install from one goroutine at a time.
//  2. Lock the data directory before Open creates a file in it. Open locks an existing file itself.
//  3. Reject proposals while Pressure is 1 or more, because Apply then blocks until the committer
//     catches up.
//  4. Close Readers promptly. An open Reader pins every page freed since it was opened and the
//     records that were uncommitted then, so the file and memory grow. A caller that shares a
//     Reader must replace it after each OnDurable, even if no entries arrive.
//  5. Exit the process after OnFailure.
//  6. Set Options.MapBytes above the largest size the file can reach while open; twice the space
//     quota is a good value. Stop writing at SizeMax.
//  7. Pause compaction (Batch.Drop) while Defragmenting, because each dropped revision is kept in memory
//     until the defragmentation ends.
//  8. Do not serve from a Store that reports Damage after Open.
//
// # Checksum
//
// Each commit updates a checksum of all rows from its own changes, and stores it in the same transaction (type seal).
// A defragmentation carries any difference from it over. Only Open and Foreign.Import compute one from existing rows, after comparing
// those with the stored one.
//
// Earlier releases, etcd and etcdutl keep the seal as it is while they change the database. The sequence number of the
// seal's bucket distinguishes them from damage. It is the ID of the last transaction if this package wrote that, an
// older ID after another program's commit, and 0 in a defragmented copy. In the last two cases, only what the other
// program cannot have changed is compared (audit.check), and Open writes a new seal.
//
// # Compression
//
// With Options.Compress, the committer compresses each value against a base, an earlier row (package delta).
// A base has the same readers as its dependents (type encoder). Uncommitted changes stay plain.
//
// Type revisionWriter counts the rows that need each base, and keeps a base
// that compaction drops for as long as they exist. If such bases take more space than they save, a commit stores
// their dependents plain (releaseBases). A defragmentation and an import encode every value again.
//
// A compressed value that has changed on disk is lost, and so are those that depend on it. After an operator has accepted
// such data, Lost lists them until a compaction drops them, and an import stores a deletion in place of each.
//
// # Memory map size
//
// bbolt can remap only when no read transaction is open, and here one always is: the one begun after the last
// commit, which Readers share. The map therefore never moves and must be large from the start. Unused address
// space costs nothing. A commit that would outgrow the map fails with a clear error, and the next Open maps
// at least twice the file's size.
//
// # Freelist
//
// Commits do not write the freelist, because bbolt would write all of it each time. A database
// compacted from 8 GiB to 1 GiB has about two million free pages, or 14 MiB per commit. Instead,
// it is derived from the pages in use at startup. The list is a map keyed by run length, which finds
// a run of free pages without the linear search of bbolt's array type.
//
// A file can still have a stored list, for example after a clean stop. Open compares it with the pages in
// use, or with the checksum in the index file, and discards it if it differs.
//
// # Startup
//
// A start needs checked pages, the freelist and the list of stored changes. For a small database each is a
// separate pass. From Options.LargeBytes on there are two faster ways:
//
//   - CloseWithIndex stores the freelist in the database and the list of changes in an index file. If the
//     database was not written since, Open reads neither the pages nor the rows of the revision bucket. The
//     caller then runs VerifySkipped in the background.
//   - Otherwise, as after a crash, the page check also collects the changes and the free pages, so that each
//     page is read once.
//
// The index file matters most after a reboot, when the page cache is empty. The second way must then read the
// whole database from the disk, while the index file holds no values.
//
// # Online defragmentation
//
// The copy proceeds in rounds. Each round reads one transaction of the old file and writes small transactions
// to the new one. Revisions only increase and do not change meanwhile, so each round simply resumes after the last
// revision copied. The other buckets are small and are copied last. Commits record their changes to data
// already copied: revisions deleted by compaction from the start, and rows of the other buckets from when
// those are copied.
//
// Finally, commits are blocked while the remaining changes are copied, the file is synced and
// renamed, and its directory is synced. New Readers then use the new file. Apply does not wait for
// this; changes applied meanwhile are committed to the new file.
//
// # Reading uncommitted changes
//
// Revisions only increase, so uncommitted changes form two sorted, append-only slices: one that the
// committer is writing and one that Apply is filling. Apply publishes the slice headers and the
// shared bbolt transaction through an atomic pointer. A Reader holds these headers, so later
// appends are beyond its length. After a commit, a new transaction is published without the
// committed slice. The old transaction closes with its last Reader.
package store
