// Package cluster is the client of the consensus tier that the proxy, the watch-hub and the
// lease-service share.
//
// A Client holds one Join stream to each member. It announces its service and that service's health
// on the streams, and merges what the nodes report into an immutable State: the newest member list,
// the reported leader, and why each unreachable node is unreachable. It follows membership changes
// without a restart, even after every configured endpoint has been replaced. At its start it chooses the
// cluster that most of those endpoints belong to. It rejects nodes of
// another cluster or generation, and stops its service when its generation is replaced (package generation).
//
// Three packages build on the State: routing chooses the node for a call, feed follows the changes, and rollback
// notices that the nodes have lost some.
package cluster
