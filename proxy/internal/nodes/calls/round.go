package calls

import (
	"slices"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// flightsMax limits the flights of one attempt whose results may still arrive, including abandoned ones.
const flightsMax = 32

// flight is a call that has been sent to one node.
type flight struct {
	routing.Candidate
	node      node
	transport transport
	id        uint64
	// known is how far the history reached when the call was sent.
	known topology.Position
	// ended means that the call no longer waits for the flight, and landed that its result has been received.
	ended, landed bool
	// done receives the flight once its result is in answer and err.
	done   chan *flight
	answer *consensusv1.Answer
	err    error
	// began, departed and hedge are for the flight's stage.
	began    stage.Time
	departed stage.Mark
	hedge    bool
}

// Done implements batch.Waiter.
func (f *flight) Done(answer *consensusv1.Answer, err error) {
	f.answer = answer
	f.err = err
	f.done <- f
}

// round holds the flights of one attempt. A write has one. A read gets another whenever the hedge delay of the latest
// has passed, and the first response wins.
type round struct {
	flights []*flight
	first   flight
	// follower is the wait for a write's ID, until its result has been received. It is not among the flights.
	follower *flight
	done     chan *flight
	timer    *time.Timer
	// abandoned is set if a result may still arrive, so that no other call can reuse the round.
	abandoned bool
}

func newRound() *round {
	r := &round{done: make(chan *flight, flightsMax), timer: time.NewTimer(time.Hour)}
	r.timer.Stop()
	return r
}

// next returns a flight that is not in the round yet.
func (r *round) next(to routing.Candidate) *flight {
	f := &r.first
	if len(r.flights) > 0 {
		f = &flight{}
	}
	*f = flight{Candidate: to, done: r.done, began: stage.Now(), hedge: len(r.flights) > 0}
	return f
}

// live returns the oldest flight that has not ended, or nil.
func (r *round) live() *flight {
	if i := slices.IndexFunc(r.flights, func(f *flight) bool { return !f.ended }); i >= 0 {
		return r.flights[i]
	}
	return nil
}

// waitsFor reports whether the round has a flight that has not ended and that matches.
func (r *round) waitsFor(matches func(*flight) bool) bool {
	return slices.ContainsFunc(r.flights, func(f *flight) bool { return !f.ended && matches(f) })
}

// abandon ends a flight whose result has not arrived, and reports whether its node may have received the call.
func (r *round) abandon(f *flight) (sent bool) {
	f.ended, r.abandoned = true, true
	return f.transport.Cancel(f.id)
}

// close reports whether a round without live flights can be reused.
func (r *round) close() bool {
	if r.abandoned {
		return false
	}
	clear(r.flights)
	r.flights = r.flights[:0]
	r.first.answer = nil // a pooled round must not retain a response
	return true
}
