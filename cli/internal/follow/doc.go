// Package follow follows the history of a cluster over etcd's public gRPC API. The source may be
// Holdfast or etcd 3.4 to 3.7. Packages backup and migrate are its consumers.
//
// [Source.Download] saves a snapshot and returns its [State]. A [Follower] continues from a State and
// delivers a [Record] for each later change. A consumer that applies the records to its own copy of the
// State, and stores that, can resume from it.
//
// # Guarantees
//
//   - Revisions are delivered whole, in order, exactly once and without gaps, across reconnects. If the
//     source can no longer supply the next one, Run returns [ErrCompacted]. If the source is another
//     cluster or its history differs from the delivered one, Run returns [ErrDiverged]. The follower
//     compares Holdfast's generation and the last revision, and leaves the rest to [Options.Confirm]
//     or [Options.Verify].
//   - A lease is granted before the first revision that uses it, and revoked only after the revision
//     that deleted its last key. A lease that exists is never reported as revoked.
//   - Memory is limited to a few watch responses, the largest revision, and the State. A slow consumer
//     slows the watch.
//
// # Leases and users
//
// A watch shows neither. Holdfast has a changelog that places each such change between two revisions, and the
// follower delivers it there. If a node no longer has the changes since the follower's position, it returns
// the current state, and the first three limits of polling, listed below, apply to the changes missed.
//
// etcd has no changelog, so the follower polls it:
//
//   - Revocations, grants of leases without keys, and auth changes are delivered up to one poll late,
//     and so possibly after revisions that followed them. [Follower.Sync] delivers all of them.
//   - A change that is undone between two polls is missed. That includes a lease ID that is revoked and
//     granted again with another TTL.
//   - If a lease ends before the follower has looked it up, its TTL is [history.EstimatedTTL].
//   - Only a snapshot has password hashes, so each auth change costs a download.
//   - etcd 3.4 has its auth revision only in /metrics, which the follower reads every 5 s. Without that route, it
//     notices a new password only with another change, in Sync, or after [Options.PasswordInterval].
//
// # Caller requirements
//
// With auth enabled, the user needs the root role.
package follow
