// Package restore creates a node's data directory from a snapshot file saved by etcd (3.4 to 3.7)
// or Holdfast. It runs offline. [Continue] does the same for the database of a member that stays in
// its cluster.
//
// # Guarantees
//
//   - Nothing is written until the snapshot's hash and schema have been checked.
//     A non-empty directory is left untouched. The content appears atomically, so a node
//     cannot start from an interrupted restore.
//   - All key-values, revisions, tombstones, users, roles, the auth setting, alarms and the compact
//     revision are preserved; simple tokens are not. After a revision bump, the new revision is the
//     snapshot's plus the bump, and everything up to it is compacted.
//   - If the snapshot is the database in a member's directory, the writes in that member's log are added
//     to it, by the rule of offline.Replay. The member's files are not changed.
//   - A compressed value that cannot be expanded fails the restore, unless the operator has accepted the
//     snapshot as it is. It then becomes a deletion of its key, which [Result] lists.
//   - The result is a new cluster. Its members, cluster ID, consistent index and log are identical
//     on all members restored from the same file and member list. The old cluster's members,
//     versions, lease-service membership and import state are discarded, except for the names of
//     learners that an operator added. Every lease is reset to its full TTL.
//   - Every row of the restored database has been validated as at node startup, so a node can
//     start from it.
//   - The database is a new file. It has none of the snapshot's free pages, which may hold deleted
//     values, and none of the discarded rows.
//
// # Caller requirements
//
// Restore every member of the new cluster from the same file and the same plan, except for Self and
// Dir.
package restore
