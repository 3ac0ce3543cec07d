// Package runninghash keeps a running hash of the log entries that a member has applied, and compares two of them.
// Raft assumes that entries with the same index and term are equal. A disk that is rolled back breaks that
// assumption, because its member can use a term again.
//
// # The hash
//
// Each entry adds a digest of its index, term and data, of the key-values that it wrote and of the resulting
// revision. So the hash also differs if members apply one entry to different states. It is stored with the entry's
// changes, and travels in snapshots.
//
// A record that is missing or out of date, as after a restore or a run of an earlier release, begins again at 0.
// Two members of one generation can therefore have different sums, but the difference is the same at every index.
// [Record.Differs] checks that.
//
// # Marks
//
// Members rarely have the same applied index, and a member remembers only its recent sums. It also stores the sums
// after the first two entries of each recent term. A member that was rolled back can write only after an election,
// and a term's second entry has a unique proposal ID, so these marks reveal the fork at the first contact,
// whichever side is ahead. A fork within one term, as after a snapshot of a machine's memory, shows once the members
// have a recent index in common.
//
// It is a pure core. A Record is not safe for concurrent use.
package runninghash
