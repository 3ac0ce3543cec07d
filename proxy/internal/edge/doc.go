// Package edge serves etcd's gRPC services to clients, under their full names. Package httpapi
// serves the HTTP routes on the same port.
//
// The package guarantees that:
//
//   - Unary requests and responses pass through without being decoded, except for the few calls
//     that take more than one step.
//   - Streamed responses pass through likewise, each message once the client has taken the previous
//     one.
//   - Writes of keys are admitted by size, in a fair queue (overload.go).
//   - A method that is not served returns Unimplemented.
//   - On one client connection, neither serializable reads nor keepalive headers go back in
//     revision. While there is a leader, they also include every write that the proxy has acknowledged.
//
// Routing within the cluster is left to the packages that edge calls.
package edge
