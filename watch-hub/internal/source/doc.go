// Package source supplies a hub with changes: from the bus while it works, from a consensus node's
// stream otherwise, and from the nodes' history to fill gaps.
//
// A feed.Follower chooses between the bus and the nodes. So that it notices a late source, the Feeder asks the nodes
// for their revisions once a second. Nodes also uses those to find the history that the hub lacks. A hub with
// a node in its process follows only that node. Messages are forwarded as they arrive; the receiver drops duplicates
// and detects gaps.
package source
