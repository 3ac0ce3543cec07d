// Package app assembles the proxy: the stateless front end that serves etcd's API to clients by
// calling consensus nodes, watch-hubs and lease-services.
//
// A separate proxy process calls Main. Standalone calls New with Dependencies that reach its own
// services through direct bindings, and runs the Parts in its own group. A proxy stores nothing on
// disk.
package app
