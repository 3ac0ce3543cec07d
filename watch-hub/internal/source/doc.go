// Package source supplies a hub with changes: from the bus while it works, from a consensus node's
// stream otherwise, and from the nodes' history to fill gaps.
//
// Losing the bus only adds latency. After three missed heartbeats, or as soon as the bus reports a
// disconnect, the Feeder follows a node directly, preferring the leader. It also detects lagging
// sources: once a second it asks the nodes for their heads, and replaces a source that has not reached the
// highest by the next check. A hub with a node in its process follows only that node. Messages are forwarded as
// they arrive; the receiver drops duplicates and detects gaps.
package source
