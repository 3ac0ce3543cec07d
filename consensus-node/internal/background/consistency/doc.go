// Package consistency detects diverging members by comparing hashes of their key spaces. Nodes that
// applied the same entries have the same key space, unless a bug, a faulty disk or a manual edit of
// the database has changed it.
//
// # Guarantees
//
//   - Hashes are compared only at the same revision and compact revision. A member that is
//     unreachable or at another compact revision is skipped, not marked as corrupt.
//   - Initial compares this member's on-disk key space with the others' before the member starts
//     participating. As in etcd, any difference is an error, since it is not yet known which side is
//     right.
//   - Compare is the leader's periodic check. If a majority of all members has the same hash, every
//     member with another hash is marked as corrupt. Without a majority, member 0 is marked, which
//     means the whole cluster, as in etcd's compact hash check. A member is also marked if its
//     revision or compact revision is ahead of the leader's after the leader has confirmed its
//     leadership.
//   - A member whose database a tool has changed serves no stored values until other members have the
//     same content (Verifier). It raises no alarm, because that would stop the other members' writes.
//   - A marked member gets the CORRUPT alarm, which is not raised again while it is active.
//   - Compacted is like Compare at the last compact revision, and skips a revision once all members
//     have agreed on it.
//
// # Caller's duties
//
// Cluster's methods must return when their context ends. Only the leader calls Compare and
// Compacted, one call at a time.
package consistency
