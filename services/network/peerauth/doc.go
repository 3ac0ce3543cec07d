// Package peerauth decides who may use the peer ports, on which Holdfast's processes call each other.
//
// The services on those ports read and change every key without a user, so a caller must prove that it
// belongs to the cluster. It does so in one of three ways:
//
//   - A token. Each member makes one at its start, and gives it to the other members over the Raft connections
//     that it dials.
//   - The cluster secret, which the operator gives to every process.
//   - A peer certificate that no client can have.
//
// A caller without a proof gets what etcd's peer port gives: Raft, the member list, the version and hashes.
// The exception is an open port: a port of a separate service that has no secret and takes no
// certificate as a proof. It serves everyone while clients are not restricted, and its process cannot run once
// they are.
//
// ../DESIGN.md has the reasons.
package peerauth
