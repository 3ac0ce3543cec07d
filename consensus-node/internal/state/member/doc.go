// Package member holds the cluster's member list. A member is a voter, which counts towards the
// quorum, or a learner, which receives the log but does not vote. A [List] has each member's ID,
// name and URLs, the IDs that were removed, and the cluster version that all members support. The
// package also computes the IDs of members and clusters, and converts between membership requests
// and Raft's configuration changes.
//
// The List is part of the replicated state: it changes only when a log entry is applied, and in the
// same way on every member. The package does no I/O. A List is immutable and every change returns a
// new one, so readers need no lock. Copying is cheap because clusters are small.
//
// # Guarantees
//
//   - A change is validated again when it is applied, because the List may have changed since the
//     proposal. A rejected change has no effect. Raft still expects a configuration change for that
//     entry, so the caller passes it the no-op that [Neutral] returns.
//   - The IDs, and the database rows that store the List, match etcd's: the same initial cluster
//     gets the same IDs, and the rows can be restored into etcd.
//   - A removed ID is never accepted again.
//   - Updating a learner's URLs does not promote it.
//
// # Caller's duties
//
// Only one configuration change may be in progress, which Raft enforces. The caller must store the
// database rows that a change touches in the same transaction as the rest of its log entry. The
// slices in a Member are shared and must not be modified.
package member
