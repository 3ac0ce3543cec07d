// Package app assembles a lease-service instance, which keeps the timers for its share of the
// leases, answers keepalives from memory, and asks the consensus tier to revoke expired leases.
//
// A separate process calls Main. Standalone calls New with Dependencies that reach its node in
// process, registers the instance on its own server, and runs the Parts in its own group. An
// instance stores nothing on disk.
package app
