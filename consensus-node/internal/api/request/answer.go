package request

import (
	"cmp"

	"go.opentelemetry.io/otel/attribute"
	"google.golang.org/grpc/codes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// answer answers the call.
func (a *arrival) answer(call *consensusv1.Call, answer *consensusv1.Answer) {
	a.answerAt(stage.Now(), call, answer)
}

// answerAt answers the call, with its stages until now if the caller may need them.
func (a *arrival) answerAt(now stage.Time, call *consensusv1.Call, answer *consensusv1.Answer) {
	if state := a.dispatcher.backend.Node.State(); state != nil { // it is published before a write's outcome
		answer.AppliedIndex = state.Index
	}
	if afterUs := int64(call.GetStagesAfterUs()); afterUs != 0 {
		d, p := a.dispatcher, a.progress
		answer.Logged = p.Logged.Load()
		tookUs := now.Sub(p.Began).Microseconds() + 1 // rounded up, so that 1 means always
		needed := tookUs >= afterUs || answer.GetLogged() || answer.GetCode() != 0
		if needed || tookUs >= afterUs/4 && d.spareLong.allow(now) || d.spare.allow(now) {
			answer.Stages = p.stages(d.backend, now).Encode()
		}
		a.long.recent.remove(p, answer.GetCode() != 0)
	}
	a.reply(call, answer)
}

// answerStages answers a call that asks for the stages of another, for which its proxy has stopped waiting.
func (a *arrival) answerStages(call *consensusv1.Call) {
	answer := &consensusv1.Answer{Id: call.GetId()}
	if p := a.long.recent.find(call.GetStagesOf()); p != nil {
		answer.Stages = p.stages(a.dispatcher.backend, stage.Now()).Encode()
	}
	a.reply(call, answer)
}

// answerRead answers a read, and records it in its span, the slow log and the metrics.
func (a *arrival) answerRead(call *consensusv1.Call, answer *consensusv1.Answer) {
	b, now := a.dispatcher.backend, stage.Now()
	if span := b.StartSpan(call, "holdfast.consensus/read", a.began); span != nil {
		span.SetAttributes(attribute.Int64("holdfast.revision", answer.GetRevision()))
		span.End()
	}
	if kind := a.dispatcher.handlers[call.GetMethod()].readKind; observed(kind, answer) {
		took := now.Sub(a.progress.Began)
		if b.Slow.Slow(took) {
			a.logSlow(now, call, answer)
		}
		b.Observer.Request(kind, answer.GetCode() != uint32(codes.OK), took, a.progress.traceID())
	}
	a.answerAt(now, call, answer)
}

func (a *arrival) logSlow(now stage.Time, call *consensusv1.Call, answer *consensusv1.Answer) {
	b, p, method := a.dispatcher.backend, a.progress, call.GetMethod()
	name := api.MethodByID(method).Name
	if write := b.Slow.Reserve(now.Sub(p.Began), name, method, call.GetRequest(), answer.GetResponse()); write != nil {
		longest, took := p.stages(b, now).Longest()
		member, _ := b.Node.Members().Get(longest.Member)
		attrs := stage.LogAttrs(longest.Name, cmp.Or(member.Name, b.Name), took)
		write(p.logContext(), append(attrs, "response_bytes", len(answer.GetResponse()))...)
	}
}

// answerWrite answers a write and records it in the metrics. As in etcd, it counts as failed only if it
// timed out, not if apply returned an error.
func (a *arrival) answerWrite(call *consensusv1.Call, answer *consensusv1.Answer) {
	now := stage.Now()
	if kind := a.dispatcher.handlers[call.GetMethod()].writeKind; observed(kind, answer) {
		failed := answer.GetCode() == uint32(codes.Unavailable)
		a.dispatcher.backend.Observer.Request(kind, failed, now.Sub(a.progress.Began), a.progress.traceID())
	}
	a.answerAt(now, call, answer)
}

// observed reports whether a call counts in the metrics. One that its caller repeats does not.
func observed(kind backend.RequestKind, answer *consensusv1.Answer) bool {
	return kind != backend.RequestOther && !answer.GetNotProposed() && answer.GetWithheldBytes() == 0
}
