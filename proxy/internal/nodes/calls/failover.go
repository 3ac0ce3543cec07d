package calls

import (
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
)

const (
	// hungAfter is how long a read that other members can answer waits for the first node. The cause may be a
	// large read rather than a hung node, so the second node gets all the time that is left.
	hungAfter = 2 * time.Second
	// replicaHungAfter replaces it for a read of single keys at a replica, whose failure clients should not notice.
	replicaHungAfter = 500 * time.Millisecond
	// settledAfter is how long a write waits for a former leader to report its outcome.
	settledAfter = time.Second
)

// failover decides when an attempt that has been sent stops waiting for its node.
type failover struct {
	call     *Call
	class    routing.Class
	endpoint string
	// table is the last topology that was considered.
	table *routing.Table
	// until is when the attempt stops waiting for this node; deadline is when the whole call times out.
	until, deadline time.Time
	// optional is set while another member could answer instead. Such an attempt ignores the topology: a node that goes away breaks
	// its stream, and one that hangs is given up after hungAfter, before it is reported lost.
	optional bool
}

// newFailover returns the failover of the call's current attempt.
func (a *attempts) newFailover(endpoint string, table *routing.Table) failover {
	f := failover{
		call: a.call, class: a.class, endpoint: endpoint, table: table, until: a.over, deadline: a.over,
		optional: anyMemberAnswers(a.class) && a.count == 1,
	}
	if f.optional {
		f.giveUpBy(a.began.Add(hungAfter))
		if !a.call.Large && table.Replica(endpoint) {
			f.giveUpBy(a.began.Add(replicaHungAfter))
		}
	}
	return f
}

// anyMemberAnswers reports whether reads of a class may go to any voting member.
func anyMemberAnswers(class routing.Class) bool {
	return class == routing.Serializable || class == routing.Spread
}

func (f *failover) giveUpBy(at time.Time) {
	if at.Before(f.until) {
		f.until = at
	}
}

// observe takes the current topology, and reports whether it is new and shows that the node no longer serves the call.
func (f *failover) observe(table *routing.Table) (lost bool) {
	if table == f.table || f.optional {
		return false
	}
	f.table = table
	if !table.Serves(f.class, f.endpoint) {
		return true
	}
	if f.class == routing.Write {
		f.until = f.deadline // the node may be the leader again, so undo nodeLost's shorter wait
	}
	return false
}

// nodeLost reports whether to abandon an attempt whose node no longer serves it, and with which outcome. A read goes elsewhere at once.
// A write that was sent waits a little: a former leader can usually report whether it is safe to retry.
func (f *failover) nodeLost(transport transport, id uint64) (outcome routing.Outcome, abandon bool) {
	switch {
	case f.class != routing.Write:
		return routing.Lost, true
	case !transport.Withdraw(id):
		return routing.NotSent, true
	case f.call.NoServerTimeout && f.table.Reaches(f.endpoint): // the node may be working on it, whichever member leads
	default:
		f.giveUpBy(time.Now().Add(settledAfter))
	}
	return routing.Answered, false
}

// timedOut reports whether the attempt should stop waiting for its node, and marks the node as lagging where
// that is the likely cause. A long read stays with a member that has answered other reads since began:
// starting again would cost another member, perhaps the busy leader, all the work.
func (f *failover) timedOut(now, began time.Time, lag *lagTracker) bool {
	if now.Before(f.until) {
		return false
	}
	if !f.optional {
		return true
	}
	mayBeLong := f.class == routing.Spread && !f.table.Replica(f.endpoint) || f.call.Large // a serializable read of one key takes no time
	if mayBeLong && lag.answeredSince(f.endpoint, f.class, began, f.call.MinRevision) {
		f.until, f.optional = f.deadline, false
		return false
	}
	if f.class == routing.Spread || !f.call.Large { // a large serializable read may take as long anywhere
		lag.markLagging(f.endpoint, now)
	}
	return true
}

// await waits for the outcome of one attempt, until failover abandons the node or the call times
// out.
func (a *attempts) await(w *waiter, transport transport, id uint64, endpoint string, table *routing.Table) (result, routing.Outcome) {
	select {
	case r := <-w.done: // most reads in the node's own process are answered before Go returns
		return r, routing.Answered
	default:
	}
	f := a.newFailover(endpoint, table)
	defer w.timer.Stop()
	for {
		current, changed := a.client.config.Topology.Changed()
		if f.observe(current) {
			a.admission.release() // the writes behind this one go elsewhere
			if outcome, abandon := f.nodeLost(transport, id); abandon {
				a.avoid = endpoint
				return result{}, outcome
			}
		}
		w.timer.Reset(time.Until(f.until))
		select {
		case r := <-w.done:
			return r, routing.Answered
		case <-a.ctx.Done():
			return result{}, expired
		case <-changed:
			continue
		case <-w.timer.C:
		}
		switch now := time.Now(); {
		case !now.Before(a.over):
			return result{}, expired
		case f.timedOut(now, a.began, &a.client.lag):
			a.avoid = endpoint
			return result{}, routing.Lost
		}
	}
}
