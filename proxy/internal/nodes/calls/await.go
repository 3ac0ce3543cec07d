package calls

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// ask makes one attempt, which starts at the candidate.
func (a *attempts) ask(to routing.Candidate, table *routing.Table) (*consensusv1.Answer, routing.Outcome) {
	r := a.client.rounds.Get().(*round) //nolint:forcetypeassert // the pool holds nothing else
	defer func() {
		for f := r.live(); f != nil; f = r.live() {
			a.recordAbandoned(f, r.abandon(f))
		}
		if r.follower != nil {
			r.abandon(r.follower)
		}
		if r.close() {
			a.client.rounds.Put(r)
		}
	}()
	a.awaitAtFollower(r, table)
	if err := a.launch(r, to); err != nil {
		return nil, outcomeOf(err)
	}
	if r.follower == nil {
		select {
		case f := <-r.done: // most reads in the node's own process are answered before launch returns
			return a.judge(f)
		default:
		}
	}
	return a.await(r, table)
}

// launch sends the call to a candidate and adds the flight to the round.
func (a *attempts) launch(r *round, to routing.Candidate) (err error) {
	f := r.next(to)
	f.node, f.known = a.client.node(to.Endpoint), a.client.config.Topology.Position()
	if f.transport, err = f.node.transport(a.call.Large); err == nil {
		f.id, err = a.send(f.node, f.transport, to.Endpoint, f)
	} else {
		err = batch.ErrNotSent
	}
	if err != nil {
		a.query.Fail(to.Endpoint)
		a.recordFlight(f, nil, outcomeOf(err))
		return err
	}
	r.flights = append(r.flights, f)
	return nil
}

// await waits until a flight has a response, all have failed, or the call times out.
func (a *attempts) await(r *round, table *routing.Table) (*consensusv1.Answer, routing.Outcome) {
	defer r.timer.Stop()
	// Either time may be zero, for never.
	hedgeAt, settleBy := after(r.first.HedgeAfter), time.Time{}
	for {
		current, changed := a.client.config.Topology.Changed()
		if current != table {
			table = current
			var outcome routing.Outcome
			if outcome, settleBy = a.follow(r, table, settleBy); r.live() == nil {
				return nil, outcome
			}
		}
		giveUpAt := earlier(settleBy, a.quorumLostAt(table))
		r.timer.Reset(time.Until(earlier(a.over, earlier(hedgeAt, giveUpAt))))
		select {
		case f := <-r.done:
			if answer, outcome, last := a.land(r, f); last {
				return answer, outcome
			}
		case <-a.ctx.Done():
			return nil, expired
		case <-changed:
		case <-r.timer.C:
			switch {
			case passed(a.over):
				return nil, expired
			case passed(giveUpAt):
				return nil, a.leave(r, r.live())
			case passed(hedgeAt):
				hedgeAt = after(a.hedge(r, table))
			}
		}
	}
}

// land takes the result of one flight. last means that it ends the attempt.
func (a *attempts) land(r *round, done *flight) (_ *consensusv1.Answer, _ routing.Outcome, last bool) {
	if done == r.follower {
		answer := a.landFromFollower(r)
		return answer, routing.Answered, answer != nil
	}
	done.landed = true
	if done.ended {
		return nil, routing.Lost, false
	}
	answer, outcome := a.judge(done)
	if outcome != routing.Answered {
		return answer, outcome, r.live() == nil
	}
	for _, f := range r.flights[:slices.Index(r.flights, done)] {
		if !f.ended && a.call.Work != routing.Barrier && answer.GetCode() == 0 { // a barrier's hedge delay is too short to judge a node
			a.client.config.Topology.Overtaken(f.Endpoint)
		}
	}
	return answer, outcome, true
}

// follow ends the flights whose nodes no longer serve the call in a new table, and returns the outcome if none is left.
// A write that was sent waits until the returned time instead: a former leader can usually report whether it is
// safe to retry.
func (a *attempts) follow(r *round, table *routing.Table, settleBy time.Time) (outcome routing.Outcome, _ time.Time) {
	for _, f := range r.flights {
		if f.ended || table.Serves(a.call.Class, a.call.Work, f.Candidate) {
			continue
		}
		a.admission.release() // the writes behind this one go elsewhere
		switch {
		case a.call.Class != routing.Write:
			outcome = a.leave(r, f)
		case !f.transport.Withdraw(f.id):
			a.leave(r, f)
			outcome = routing.NotSent
		case a.call.NoServerTimeout && table.Node(f.Endpoint).Up: // the node may be working on it, whichever member leads
		default:
			return outcome, earlier(settleBy, after(table.Timing.Of(timing.T)))
		}
	}
	return outcome, time.Time{}
}

// leave gives up on a flight.
func (a *attempts) leave(r *round, f *flight) routing.Outcome {
	a.query.Fail(f.Endpoint)
	sent := r.abandon(f)
	a.recordAbandoned(f, sent)
	if sent {
		return routing.Lost
	}
	return routing.NotSent
}

// hedge sends a read to the next candidate too, and returns how long to wait before the next hedge, or 0. A member whose
// flight has ended is a candidate again, because it may have recovered while the others still hang.
func (a *attempts) hedge(r *round, table *routing.Table) time.Duration {
	r.flights = slices.DeleteFunc(r.flights, func(f *flight) bool { return f.landed })
	waiting := r.live()
	if !a.mayHedge(r, waiting) {
		return waiting.HedgeAfter
	}
	for _, to := range table.Rank(&a.query, nil) {
		if !r.waitsFor(func(f *flight) bool { return f.Endpoint == to.Endpoint }) && a.launch(r, to) == nil {
			return cmp.Or(to.HedgeAfter, waiting.HedgeAfter)
		}
	}
	return waiting.HedgeAfter
}

// mayHedge reports whether a round, whose oldest live flight is given, may get another. A read that may be long runs on
// at most two members at a time, and stays with one that answers other reads: repeating it would cost another
// member, perhaps the leader, all the work.
func (a *attempts) mayHedge(r *round, oldest *flight) bool {
	if len(r.flights) == flightsMax || r.waitsFor(func(f *flight) bool { return f.HedgeAfter == 0 }) {
		return false
	}
	return !a.call.Large ||
		!r.waitsFor(func(f *flight) bool { return f != oldest }) && !a.client.answers.since(oldest.Endpoint, a.call, a.began)
}

// judge returns the outcome of a flight.
func (a *attempts) judge(f *flight) (*consensusv1.Answer, routing.Outcome) {
	answer := f.answer
	code := codes.Code(answer.GetCode())
	f.ended = true
	outcome := routing.Answered
	switch {
	case f.err != nil:
		outcome = outcomeOf(f.err)
	case answer.GetNotProposed() && code == codes.ResourceExhausted:
		outcome = routing.Full
	case routing.Refused(a.call.Class, answer.GetNotProposed(), code, answer.GetMessage(), a.noLeaderIsFinal(f.Candidate)):
		a.query.Hint, outcome = answer.GetLeader(), routing.NotProposed
	case a.call.Class == routing.Write:
		a.client.written.record(answer)
		a.noteEarlyCommit(answer)
	case code == codes.OK && f.HedgeAfter > 0 && !a.call.Local:
		a.client.answers.record(f.Endpoint, a.call.Class, answer.GetRevision())
	}
	a.client.countTraffic(f.Endpoint, len(a.call.Request)+len(answer.GetResponse()))
	a.client.config.Topology.SawAuth(api.AuthVersion(answer.GetAuthVersion()))
	a.admission.answered(f.node, outcome)
	a.recordFlight(f, answer, outcome)
	if outcome != routing.Answered {
		a.query.Fail(f.Endpoint)
	} else if !a.confirms(f.known, answer) {
		return nil, routing.NotSent // the proxy is exiting
	}
	return answer, outcome
}

// noLeaderIsFinal reports whether the candidate's "no leader" goes to the client. Any other member that says so
// may only be cut off.
func (a *attempts) noLeaderIsFinal(from routing.Candidate) bool {
	return a.call.RequireLeader && (from.Reason == routing.Leader || a.call.Class == routing.Write)
}

// confirms returns false for a read barrier that is behind what the proxy knew when it was sent.
func (a *attempts) confirms(known topology.Position, answer *consensusv1.Answer) bool {
	if a.call.Method != consensusv1.Method_METHOD_READ_BARRIER || a.call.Local || answer.GetCode() != 0 {
		return true
	}
	return a.client.config.Topology.Confirm(known, topology.Position{
		Revision: answer.GetRevision(), Auth: api.AuthVersion(answer.GetAuthVersion()),
	})
}

// after returns the time after a duration, or the zero time for 0.
func after(d time.Duration) time.Time {
	if d == 0 {
		return time.Time{}
	}
	return time.Now().Add(d)
}

// earlier returns the earlier of two times, of which a zero one means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }
