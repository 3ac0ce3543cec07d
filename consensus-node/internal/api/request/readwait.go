package request

// readWait is what a read waits for before it runs. A read index is a commit index that the leader has confirmed
// with a majority; a member that has applied it has every write that was acknowledged before the read arrived.
type readWait uint8

const (
	// waitRevision waits for the highest revision that the client has seen, which the member usually has.
	waitRevision readWait = iota
	// waitReadIndex waits for a read index.
	waitReadIndex
	// waitHeartbeat waits for a read index that the leader's next heartbeats confirm, and so causes no messages.
	waitHeartbeat
	// waitCatchUp waits a short time for a read index, and then redirects the read.
	waitCatchUp
	// waitCatchUpIfLeader is waitCatchUp for a serializable read. Without a leader it becomes waitRevision, because
	// the client has no better member to go to.
	waitCatchUpIfLeader
	// redirectToLeader does not wait: the read goes to the leader instead.
	redirectToLeader
)

// readTraits holds the properties of a read that decide its readWait.
type readTraits struct {
	linear   bool // it is linearizable
	keys     bool // it reads keys; any other serializable read is about this member, and is served even if it lags
	periodic bool // it is short, and the caller repeats it on a timer
}

// waitFor returns what a read must wait for on a member in the given state.
func waitFor(read readTraits, member lagState) readWait {
	switch {
	case !read.linear && (!read.keys || member == current):
		return waitRevision
	case member == late:
		return redirectToLeader
	case !read.linear:
		return waitCatchUpIfLeader
	case member == catchingUp:
		return waitCatchUp
	case read.periodic:
		return waitHeartbeat
	}
	return waitReadIndex
}
