package request

import (
	"context"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// outcomeBytesMax limits the response that answerOutcome gives. The proxy has no memory reserved for a larger one.
const outcomeBytesMax = 64 << 10

// answerOutcome answers a call that waits for a write that its proxy has sent to the leader. The answer is the
// write's response if this member applies it successfully, and Aborted in every other case. The leader checks,
// counts and answers the write as usual.
func (a *arrival) answerOutcome(call *consensusv1.Call) {
	b, writeID := a.dispatcher.backend, string(call.GetOutcomeOf())
	own := a.long.isolate(call.GetId(), a, b.Timeout(call))
	var once sync.Once
	giveUp := func() { own.reply(call, &consensusv1.Answer{Id: call.GetId(), Code: uint32(codes.Aborted)}) }
	b.Node.WriteIDs.Await(writeID, func(outcome apply.Outcome) {
		once.Do(func() {
			if outcome.Err != nil || b.Disputed() || b.Verified() != nil || b.RedirectsReads() ||
				proto.Size(outcome.Response) > outcomeBytesMax {
				giveUp()
				return
			}
			own.answer(call, a.dispatcher.outcomeAnswer(call, propose.Outcome{Outcome: outcome}))
		})
	})
	context.AfterFunc(own.ctx, func() {
		b.Node.WriteIDs.Forget(writeID)
		once.Do(giveUp)
	})
}
