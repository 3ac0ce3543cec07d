// Package app assembles the proxy: the stateless front end that serves etcd's API to clients by
// calling consensus nodes, watch-hubs and lease-services.
//
// A separate proxy process calls Main. Standalone calls New with Dependencies that reach its own
// services through in-process gRPC connections, and runs the Parts in its own lifecycle.Group. A proxy stores
// nothing on disk.
package app
