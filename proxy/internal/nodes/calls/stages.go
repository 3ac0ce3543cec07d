package calls

import (
	"cmp"
	"math"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// ExplainWithin is how long a node has to send the stages of a call that it has not answered. The
// call's Record is Incomplete meanwhile.
const ExplainWithin = timing.T / 4

// explainPerSecond limits such questions, because under overload all calls may time out.
const explainPerSecond = 200

// sendQueue is the wait for a connection to a node, for capacity at the node, and for the next batch.
const sendQueue = stage.Queue + "send"

// outcomeNames describes the attempts that did not end with a response.
var outcomeNames = map[routing.Outcome]string{
	routing.NotProposed: "refused", routing.NotSent: "not sent",
	routing.Lost: "connection lost", routing.Full: "no capacity",
}

// stagesAfterUs returns Call.stages_after_us for a message that is sent now.
func (a *attempts) stagesAfterUs(now stage.Time) uint32 {
	if a.record == nil {
		return 0
	}
	return uint32(min(max(a.record.DetailFrom.Sub(now).Microseconds(), 1), math.MaxUint32))
}

// Departed records that the call has left the send queue.
func (f *flight) Departed(now stage.Time) { f.departed.Pass(now) }

// sent returns when the call left the proxy. One to the node in this process usually has no queue.
func (f *flight) sent() stage.Time { return cmp.Or(f.departed.Time(), f.began) }

// stageOf returns the stage of a flight that ends now. queued means that it has never left the proxy.
func (a *attempts) stageOf(f *flight, outcome string, queued bool) stage.Stage {
	s := stage.Stage{
		Name: stage.Attempt, Member: a.memberAt(f.Endpoint), Start: f.began, End: stage.Now(), Outcome: outcome,
	}
	switch {
	case a.call.Method == consensusv1.Method_METHOD_CHECK, a.call.Method == consensusv1.Method_METHOD_AUTHORIZE:
		s.Name = stage.Check
	case f.hedge:
		s.Name = stage.Hedge
	}
	wait := stage.Stage{Name: sendQueue, Member: s.Member, Start: s.Start, End: f.sent()}
	if queued {
		wait.End = s.End
	}
	if wait.Duration() > 0 {
		s.Children = []stage.Stage{wait}
	}
	return s
}

func (a *attempts) memberAt(endpoint string) uint64 {
	return a.client.config.Topology.Table().Node(endpoint).ID
}

// ordinaryBytesMax is the largest response that never has to wait for memory after its attempt.
const ordinaryBytesMax = 64 << 10

// recordFlight records a flight that has ended, unless it is the only one of an ordinary call. answer may be nil.
func (a *attempts) recordFlight(f *flight, answer *consensusv1.Answer, outcome routing.Outcome) {
	small := answer.GetWithheldBytes() == 0 && len(answer.GetResponse()) <= ordinaryBytesMax
	ordinary := outcome == routing.Answered && answer.GetStages() == nil && small && !f.hedge
	if a.record != nil && (!ordinary || stage.Now() >= a.record.DetailFrom) {
		a.addFlight(f, answer, outcome)
	}
}

// addFlight is separate from recordFlight so that ordinary calls do not need the stack for its frame.
func (a *attempts) addFlight(f *flight, answer *consensusv1.Answer, outcome routing.Outcome) {
	name := cmp.Or(outcomeNames[outcome], codes.Code(answer.GetCode()).String())
	if answer.GetWithheldBytes() > 0 {
		name = "needs memory"
	} else if answer.GetMessage() == rpctypes.ErrTimeout.Error() {
		name = "timed out"
	}
	s := a.stageOf(f, name, answer == nil && outcome != routing.Lost)
	s.Reported, s.Sent = answer.GetStages(), f.sent()
	a.record.Add(s)
	if answer.GetLogged() {
		a.record.Logged.Store(true)
	}
}

// recordAbandoned records a flight whose answer the call no longer waits for. If it was sent, its node
// is asked what the call is waiting for there.
func (a *attempts) recordAbandoned(f *flight, sent bool) {
	if !sent || a.record == nil {
		a.recordFlight(f, nil, routing.NotSent)
		return
	}
	s := a.stageOf(f, "no answer", false)
	if a.client.explaining.Allow() {
		e := &explanation{sent: f.sent()}
		if _, err := f.transport.Go(&consensusv1.Call{StagesOf: f.id}, callOverhead, e); err == nil {
			s.Inner = &e.stages
			a.record.Incomplete.Store(true)
		}
	}
	a.record.Add(s)
}

// explanation receives the stages of an abandoned flight.
type explanation struct {
	sent   stage.Time
	stages stage.Record
}

// Done implements batch.Waiter.
func (e *explanation) Done(answer *consensusv1.Answer, _ error) {
	e.stages.Add(stage.Decode(answer.GetStages(), e.sent, stage.Now())...)
}

// recordStream records an attempt with a streamed response. trailer may be nil.
func (a *attempts) recordStream(endpoint string, began stage.Time, trailer metadata.MD, err error) {
	s := stage.Stage{
		Name: stage.Attempt, Member: a.memberAt(endpoint), Start: began, End: stage.Now(), Outcome: status.Code(err).String(),
	}
	var inNode consensusv1.Stage
	if values := trailer.Get(stage.Trailer); len(values) > 0 && inNode.UnmarshalVT([]byte(values[0])) == nil {
		s.Reported, s.Sent = &inNode, began
	}
	a.record.Add(s)
}

// pauseStage returns the stage of a pause between attempts. A wait for a leader names the one that was lost.
func (a *attempts) pauseStage() stage.Stage {
	switch table := a.client.config.Topology.Table(); {
	case a.admission.full:
		return stage.Stage{Name: sendQueue, Member: table.Leader}
	case a.call.Class == routing.Write, a.call.Class == routing.Linearizable && !table.ReachesLeader():
		return stage.Stage{Name: stage.LeaderWait, Member: cmp.Or(a.leader, table.LastLeader)}
	}
	return stage.Stage{Name: stage.Backoff}
}
