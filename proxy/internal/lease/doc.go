// Package lease serves etcd's Lease API. Keepalives and remaining TTLs go to the lease-service
// instance that owns the lease; everything else goes to the consensus tier.
//
// The package guarantees that:
//
//   - Responses for one lease on one client stream stay in order.
//   - A dead owner delays only its own leases, until a membership change reassigns them.
//   - An owner that the proxy cannot reach is contacted through a consensus node
//     within about 0.3 s, and directly again as soon as that works.
//   - A client's stream ends with Unavailable only when no instance is reachable or a keepalive
//     times out.
//   - On a standby, the target of a migration or a fenced cluster, a keepalive ends the stream with
//     FailedPrecondition.
//   - While auth is enabled, a node confirms the client's permission before each renewal. A refusal ends
//     the stream. A proxy that has missed that auth is enabled learns it from the owner, which does not renew.
//   - A revoke reaches the consensus tier only after the owner has stopped acknowledging keepalives
//     for the lease, or its right to acknowledge them has expired.
//
// Owners are chosen by rendezvous hashing over the instance names in the lease view (the
// lease-service membership). An instance that is asked about a lease it does not own returns its
// newer view.
package lease
