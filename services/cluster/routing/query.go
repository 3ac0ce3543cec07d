package routing

import "slices"

// Class is what a call requires of the member that serves it.
type Class uint8

// The classes.
const (
	// Write needs the leader, and is retried only if it was certainly not proposed.
	Write Class = iota
	// Linearizable is a read that needs a member that gets a read index from the leader.
	Linearizable
	// Serializable is a read that any member may serve from its own state.
	Serializable
	// Member is a request about the node in the proxy's process, and goes only to that node.
	Member
	// LeaderSearch is a service's own call to the leader. If the reported leader fails it, it tries the other members.
	LeaderSearch
	// Changes is a service's own read of the feed or the history, which any member can serve once it has applied
	// Query.Revision.
	Changes
)

// Work is what a read does, which decides the members that may take it off the leader.
type Work uint8

// The kinds of work.
const (
	// Control is any call that is not listed below. If it is linearizable, it stays with the local node or the
	// leader, because its response may depend on the member.
	Control Work = iota
	// Barrier is a small read that watches or permissions wait for. Any voter can serve it.
	Barrier
	// Key is a client's read of single keys.
	Key
	// Range is a client's read that may cover many keys.
	Range
	// Snapshot reads the whole database.
	Snapshot
)

// ReadsKeys reports whether the work is a client's read of stored data, which a replica can serve.
func (w Work) ReadsKeys() bool { return w >= Key }

// Query describes a call and its attempts so far.
type Query struct {
	Class Class
	Work  Work
	// Unconfirmed marks a read that has given up waiting for a quorum, and takes one member's state instead.
	Unconfirmed bool
	// Hint is a member to try first: the leader that a refusing node has named, which is newer information
	// than the table's.
	Hint uint64
	// Failed lists the endpoints that have failed the call, the latest last.
	Failed []string
	// Revision is the last revision that a Changes query needs, and Previous the endpoint that served the last one.
	Revision int64
	Previous string
	// Turn selects among candidates that share the load. Callers draw it at random.
	Turn uint32
}

// Fail records a failed attempt at an endpoint.
func (q *Query) Fail(endpoint string) {
	q.Failed = append(slices.DeleteFunc(q.Failed, func(e string) bool { return e == endpoint }), endpoint)
}
