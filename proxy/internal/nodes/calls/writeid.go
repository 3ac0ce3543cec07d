package calls

import (
	"crypto/rand"

	"google.golang.org/grpc/codes"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// While the leader lets followers commit early, a follower beside the proxy applies a write a round trip before
// the leader's answer arrives. So the proxy names the write with a random ID, and also waits for that ID at
// the follower. Only a success can come from there: all errors and retries are the leader's.

// writeIDBytes makes it safe to assume that no two writes ever have the same ID.
const writeIDBytes = 16

// takesWriteID reports whether a follower may answer the call. The leader checks later calls against the other
// kinds of writes, such as changes of users, so it must have applied those before they are answered.
func (c *Call) takesWriteID() bool {
	switch c.Method {
	case consensusv1.Method_METHOD_PUT, consensusv1.Method_METHOD_DELETE_RANGE, consensusv1.Method_METHOD_TXN,
		consensusv1.Method_METHOD_LEASE_GRANT:
		return c.Class == routing.Write
	default:
		return c.revokes()
	}
}

func (c *Call) revokes() bool {
	return c.Method == consensusv1.Method_METHOD_LEASE_REVOKE || c.Method == consensusv1.Method_METHOD_BLOCK_AND_REVOKE
}

// noteEarlyCommit takes the leader's answer to a write.
func (a *attempts) noteEarlyCommit(answer *consensusv1.Answer) {
	early := answer.GetEarlyCommit()
	applied := answer.GetCode() == uint32(codes.OK) && (!a.call.revokes() || len(answer.GetResponse()) > 0)
	if early != a.client.earlyCommit.Load() && applied && a.call.takesWriteID() {
		a.client.earlyCommit.Store(early)
	}
}

// awaitAtFollower gives the next attempt at a write an ID and waits for it at the nearest follower, if that
// would save time.
func (a *attempts) awaitAtFollower(r *round, table *routing.Table) {
	a.writeID = nil
	if !a.client.earlyCommit.Load() || !a.call.takesWriteID() {
		return
	}
	endpoint, ok := table.NearFollower()
	if !ok {
		return
	}
	f := &flight{Endpoint: endpoint, node: a.client.node(endpoint), done: r.done}
	var err error
	if f.transport, err = f.node.transport(false); err != nil {
		return
	}
	writeID := make([]byte, writeIDBytes)
	_, _ = rand.Read(writeID) // never returns an error
	if f.id, err = f.transport.Go(&consensusv1.Call{OutcomeOf: writeID}, callOverhead, f); err == nil {
		a.writeID, r.follower = writeID, f
	}
}

// landFromFollower takes the result of the round's wait at a follower. It returns the write's response, or nil
// if the call must go on waiting for the leader.
func (a *attempts) landFromFollower(r *round) *consensusv1.Answer {
	f, leader := r.follower, r.live()
	r.follower = nil
	if f.err != nil || f.answer.GetCode() != uint32(codes.OK) {
		return nil
	}
	if a.call.revokes() && f.answer.GetLeaseEpoch() == 0 { // the caller needs it, and a follower that stops omits it
		return nil
	}
	a.client.written.record(f.answer)
	a.client.countTraffic(leader.Endpoint, len(a.call.Request))
	a.admission.answered(leader.node, routing.Answered)
	// The leader's answer is on its way, so there is nothing to cancel.
	leader.ended, r.abandoned = true, true
	if a.record != nil && stage.Now() >= a.record.DetailFrom {
		a.recordOvertaken(leader, f)
	}
	return f.answer
}

// recordOvertaken records a write that a follower has answered first. The leader's stages, which explain where
// the time went, are added when its answer arrives.
func (a *attempts) recordOvertaken(leader, follower *flight) {
	attempt := a.stageOf(leader, "overtaken", false)
	e := &explanation{sent: leader.sent()}
	attempt.Inner = &e.stages
	a.record.Incomplete.Store(true)
	a.record.Add(attempt, stage.Stage{
		Name: stage.EarlyAnswer, Member: a.memberAt(follower.Endpoint), Start: attempt.End, End: attempt.End,
	})
	go func(done <-chan *flight) { // the round has no other flight, and every flight ends
		f := <-done
		e.Done(f.answer, f.err)
	}(leader.done)
}
