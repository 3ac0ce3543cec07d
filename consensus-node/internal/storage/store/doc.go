// Package store manages the database file of a consensus node. The file is a bbolt database with
// etcd's buckets and key encoding, plus Holdfast's own buckets, whose names start with "holdfast_".
// A bucket is bbolt's name for a table, and a row is one key and value in a bucket. Each change of
// a client's key is one row of the revision bucket, stored under its revision, until a compaction
// drops it. The package stores rows without interpreting the clients' keys; package mvcc does that.
//
// The node passes the changes of each applied Raft entry to Apply, which keeps them in memory. A
// background goroutine, the committer, writes them to the file later. "Committed" in this package
// means written to the file, not committed by Raft.
//
// # Guarantees
//
//   - Apply does not wait for the disk, unless too many changes are uncommitted (see Pressure
//     below). Its changes are visible to every Reader that is opened after it returns. The
//     committer writes many entries in one bbolt transaction.
//   - A transaction contains only whole entries, and stores the index, term and ConfState (Raft's
//     membership) of its last one. After a crash, the file therefore reflects a known prefix of the
//     log.
//   - Durable returns the index up to which the file is fsynced. The caller must keep the log
//     entries after that index.
//   - A Reader is an immutable view of all changes, committed or not. Opening and using one takes
//     no lock that the writer holds.
//   - A DBSnapshot is the whole database as of one bbolt transaction, with that transaction's
//     index, term and ConfState. Clone makes a temporary Store from it, which can be changed.
//   - Defragment rewrites the file without its free pages while the Store stays in use, and
//     replaces the old file atomically. A crash leaves one of the two files intact.
//   - A failed commit or fsync is fatal: OnFailure is called once, and every later write returns
//     the error. There is no retry, because after a failed fsync the kernel may treat lost pages as
//     clean. The exception is a write that fails for lack of space, which is retried until space is
//     available.
//   - DBSnapshot.Verify and VerifyFile check every page, every row and the checksum. Scrub checks
//     the open file in the background. Store.Damage returns the corruption that Open, Scrub, a
//     verification or a read has found in that file. A panic that is a bug is never reported as
//     damage: it continues, unless it comes from compression, in which case the row is stored plain.
//
// # Caller requirements
//
//  1. Call Apply, and Install, which replaces the file with a received snapshot, from one goroutine
//     at a time.
//  2. Lock the data directory before Open creates a file in it. Open locks an existing file itself.
//  3. Reject proposals while Pressure, the uncommitted changes as a share of their limit, is 1 or
//     more. At that level Apply blocks until the committer catches up. Small changes may still
//     exceed the limit a little, so that one large write does not hold them up.
//  4. Close Readers promptly. An open Reader keeps every page that is freed after it was opened,
//     and the changes that were uncommitted then, so the file and the memory grow. A caller that
//     shares one Reader among requests must therefore replace it whenever Options.OnDurable
//     reports a commit. Replacing it only when an entry arrives is not enough.
//  5. Exit the process after OnFailure.
//  6. Set Options.MapBytes above the largest size that the file can reach while it is open; twice
//     the space quota is a good value (see Memory map size). Stop writing when the file reaches
//     SizeMax, which is three quarters of MapBytes.
//  7. Pause compaction (Batch.Drop) while Defragmenting returns true, because each dropped revision
//     is kept in memory until the defragmentation ends.
//  8. Do not serve from a Store that reports Damage after Open.
//
// # Checksum
//
// The database stores a checksum of all its rows. The stored record is called the seal; it also
// holds the log index and the revision that the checksum covers. Each commit updates the checksum
// from its own changes, without reading the other rows, and writes the seal in the same
// transaction.
//
// Damage must never end up covered by a valid checksum. So if the rows do not match the seal, a
// defragmentation preserves that mismatch in its copy. Only Open and an import (Foreign.Import,
// which copies a snapshot or etcd's database into a new file) compute a checksum from existing
// rows, and they first compare those rows with the stored one.
//
// Earlier releases, etcd and etcdutl change the database without updating the seal. To distinguish
// their changes from damage, this package stores the ID of each of its transactions as the bbolt
// sequence number of the seal's bucket. That number shows which program wrote last:
//
//   - If it is the ID of the last transaction, this package did.
//   - If it is an older ID, another program has committed to the file since.
//   - If it is 0, another program has copied the rows to a new file, as its defragmentation does.
//
// In the last two cases the rows may differ from the seal without any damage. The checksum has
// separate sums for the revisions and for the other buckets, so Open can compare the parts that
// must still match, and then writes a new seal. For example, an earlier release adds revisions but
// never changes a stored one. If the content has changed but the stored log index has not, a tool
// has edited the file. Open then calls Options.OnEdited, so that the member can compare its data
// with its peers' before it serves.
//
// # Compression
//
// With Options.Compress, the committer stores each value as its difference from an earlier row, its
// base (see package delta). The rows that use a base are its dependents. The size of a dependent
// shows how much it resembles its base, which would let a user test guesses at a value that it may
// not read. So two rows are paired only if the same users may read both. Uncommitted changes are
// not compressed.
//
// Type revisionWriter counts the dependents of each base. If a compaction drops a base that still
// has dependents, the base is kept until they are gone too. If such bases take more space than they
// save, a commit stores their dependents uncompressed, which frees the bases (releaseBases). A
// defragmentation and an import encode every value again.
//
// A compressed value that has changed on disk cannot be decoded, and neither can its dependents. If
// an operator chooses to keep the damaged database (see docs/recovery.md), Lost lists those values
// until a compaction drops them. An import stores a deletion in place of each.
//
// # Memory map size
//
// bbolt can enlarge its memory map only when no read transaction is open. Here one is always open:
// the one begun after the last commit, which all Readers share. The map therefore never moves, and
// must be large from the start. Unused address space costs nothing. A commit that would outgrow the
// map fails with an error that says so, and the next Open maps at least twice the file's size.
//
// # Freelist
//
// The freelist is bbolt's list of unused pages. Commits do not write it, because bbolt would write
// all of it each time: a database that was compacted from 8 GiB to 1 GiB has about two million free
// pages, which would add 14 MiB to each commit. Instead, Open derives the list from the pages that
// are in use. bbolt keeps the list in a hash table (FreelistMapType), which finds a run of free
// pages by its length without a linear search.
//
// A file can still contain a freelist, for example after a clean stop. Open checks that list
// against the pages in use, or against the checksum of the list that the index file holds (see
// Startup), and discards a list that does not match.
//
// # Startup
//
// Open must check the pages, build the freelist, and list the stored revisions so that the caller
// can build its index of keys. For a small database, each of these is a separate pass over the
// file. For a database of Options.LargeBytes or more, Open has two faster ways:
//
//   - At a clean stop, CloseWithIndex stores the freelist in the database, and the list of
//     revisions in a separate index file. If the database has not been written since, Open reads
//     neither the pages nor the rows of the revision bucket. The caller must then run VerifySkipped
//     in the background.
//   - Otherwise, as after a crash, the page check also collects the revisions and the free pages,
//     so that each page is read only once.
//
// The index file matters most after a reboot, when the page cache is empty. The second way must
// then read the whole database from the disk, while the index file is small because it holds no
// values.
//
// # Online defragmentation
//
// A defragmentation copies the database in rounds. Each round reads one transaction of the old
// file, and writes small transactions to the new one. New revisions are always higher than the
// stored ones, and stored revisions do not change, so each round resumes after the last revision
// that was copied. The other buckets are small, and are copied last.
//
// Commits continue meanwhile, and record the changes that they make to data that may already be
// copied. From the start of the copy, they record the revisions that a compaction deletes. Once the
// copy reaches the other buckets, they also record changes to those.
//
// Finally, commits are blocked while the remaining changes are copied, the new file is synced and
// renamed, and its directory is synced. New Readers then use the new file. Apply does not wait for
// any of this; changes that it makes meanwhile are committed to the new file.
//
// # Reading uncommitted changes
//
// Revisions only increase, so the uncommitted changes form two sorted, append-only slices: one that
// the committer is writing, and one that Apply is filling. Apply publishes both slice headers and
// the shared bbolt transaction through an atomic pointer. A Reader copies those headers, so it
// never sees later appends, which lie beyond the lengths that it holds. After a commit, a new
// transaction is published without the committed slice. The old transaction closes when its last
// Reader does.
package store
