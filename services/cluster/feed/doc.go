// Package feed follows the cluster's change feed for the watch-hub and the lease-service: on the bus while that
// works, and otherwise on a stream from a consensus node. Losing the bus therefore only adds latency.
//
// One rule judges both kinds of source. A source has failed if it is silent or late:
//
//   - It is silent if it has sent nothing for Config.Silence, which is a few of its heartbeat intervals.
//   - It is late if, for T, none of its messages has reached the position that the service knew just before.
//
// The Follower also leaves the bus as soon as that reports a disconnect, and returns once it has worked for a second.
// Follower.BusLink reports a problem if it stays silent although the cluster has a leader.
//
// Messages are passed on as they arrive, from both sources at once during a switch. The service must drop
// duplicates, and detect and fill gaps.
package feed
