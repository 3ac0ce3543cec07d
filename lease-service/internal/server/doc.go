// Package server does the I/O for an instance's decider: it follows the lease table, sends
// heartbeats, serves proxies, proposes expiries and publishes lease events.
//
// It adds three guarantees to those of package decider. Every queue is limited, and requests beyond
// the limit get a retryable response. A lease is reported as not found only after a linearizable
// read that began after the request arrived. The clock is read after the message that is passed to
// the core arrived.
//
// One mutex guards the core, and nothing blocks while it is held. The caller must run all Parts in
// order.
package server
