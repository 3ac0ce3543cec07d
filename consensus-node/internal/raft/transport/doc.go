// Package transport carries Raft messages and database snapshots between cluster members over the
// gRPC service holdfast.peer.v1.Peer.
//
// # Guarantees
//
//   - [Transport.Send] never blocks. If a member is unreachable or its queue is full, the message
//     is dropped and reported to the node; Raft resends it if needed.
//   - Memory per member is bounded regardless of its behaviour: at most 64 MiB of appends and 4 MiB
//     of other messages are queued, at most 8 MiB plus one batch are in flight on each of the two
//     streams, and a snapshot uses two 512 KiB chunks. Nothing is queued for a disconnected member.
//   - Log appends to a member arrive in order or not at all. All other messages use a separate
//     stream, so a heartbeat never waits behind a large append.
//   - Both ends first verify the peer's cluster ID, member ID and protocol version. A mismatch is
//     rejected with FailedPrecondition and the expected value, and a removed member with
//     PermissionDenied. Both ends log a rejection once, then once a minute while it persists.
//   - A removed member learns of its removal in the handshake or when it is evicted. It does not
//     need to see the entry that removed it.
//   - The hello carries the sender's peer URLs, so a receiver with an outdated member list can
//     reply ([Config.OnHello]).
//   - A snapshot reaches the node only after its length, running CRC-32C and SHA-256 are verified
//     and the file and its name are durable. A stream that breaks or stalls leaves no file behind;
//     the next attempt starts over with a new snapshot.
//   - Snapshots share a token bucket with a rate of Config.SnapshotBytesPerSecond and a burst of 2
//     MiB. Urgent snapshots bypass it unless Config.KeepRate is set. Without a configured rate, it
//     follows the latency of writes.
//
// # Caller requirements
//
//   - Pass a [Transport] to the Run method of the node in [Config.Reporter], and close it
//     after the node has stopped.
//   - Register the [Server] on a gRPC server that accepts messages of [ServerMessageBytes] for the
//     largest allowed request.
//   - Call AddPeer and RemovePeer as membership changes are applied.
//   - Keep the snapshot directory on the database's file system, and clean it with
//     raftnode.RemoveIncoming at startup.
package transport
