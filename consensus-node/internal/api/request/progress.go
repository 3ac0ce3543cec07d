package request

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// progress is the record of one call in this node, and its context. The steps that every read or write
// takes are marks, and only the rare waits are stages in the Record.
type progress struct {
	stage.Record
	id     uint64
	failed atomic.Bool
	// span is the encoded context of the proxy's span, or zero. A slice would retain the call's batch.
	span [telemetry.SpanContextBytes]byte
	// A read may join a round, which asks for a read index, gets it and applies it. Then the read runs.
	joined, asked, indexed, running stage.Mark
	// A write is submitted to the packer.
	submitted stage.Mark
	write     propose.Progress
}

// init starts the record of a call that arrived at the given time.
func (p *progress) init(ctx context.Context, call *consensusv1.Call, arrived time.Time) {
	p.Context, p.Began, p.id = ctx, stage.At(arrived), call.GetId()
	copy(p.span[:], call.GetSpanContext())
}

// stages returns the call's time in this node until now, as a settled stage.
func (p *progress) stages(b *backend.Backend, now stage.Time) *stage.Stage {
	stages := p.Stages()
	joined, indexed, running := p.joined.Time(), p.indexed.Time(), p.running.Time()
	if running != 0 {
		stages = stage.Enclose(stages, stage.Stage{Name: stage.Read, Start: running})
	}
	if joined != 0 {
		asked, silent := p.asked.Time(), b.Raft.Silences.Stages(joined)
		queued := stage.Stage{Name: stage.Queue + "read_round", Start: joined, End: cmp.Or(asked, running), Children: silent}
		stages = append(stages, queued)
		if asked != 0 {
			stages = append(stages, stage.Stage{Name: stage.ReadIndex, Start: asked, End: indexed, Children: silent})
		}
	}
	if indexed != 0 {
		stages = append(stages, stage.Stage{Name: stage.ApplyWait, Start: indexed, End: running})
	}
	if submitted := p.submitted.Time(); submitted != 0 {
		write := b.Packer.Stages(&p.write, submitted)
		last := len(write) - 1 // a physical compaction waits within it
		stages = slices.Concat(write[:last], stage.Enclose(stages, write[last]))
	}
	whole := stage.Stage{Name: stage.Handle, Member: b.MemberID, Start: p.Began, End: now, Children: stages}
	return new(whole.Settled())
}

// logContext returns the context for the call's line in the slow log, and has the proxy keep the trace
// that the line names.
func (p *progress) logContext() context.Context {
	p.Logged.Store(true)
	span := telemetry.DecodeSpanContext(p.span[:]).WithTraceFlags(trace.FlagsSampled)
	return trace.ContextWithSpanContext(context.Background(), span)
}

// traceID returns the call's trace if it is known to be exported, and otherwise zero.
func (p *progress) traceID() (none trace.TraceID) {
	if p.span == [telemetry.SpanContextBytes]byte{} {
		return none
	}
	if span := telemetry.DecodeSpanContext(p.span[:]); span.IsSampled() || p.Logged.Load() {
		return span.TraceID()
	}
	return none
}

// TraceOf returns the function for node.Config.TraceOf. Only the member that has proposed a command
// knows the trace of a call that is not sampled.
func TraceOf(packer *propose.Packer) func(*journalv1.Command) context.Context {
	return func(command *journalv1.Command) context.Context {
		if p, ok := packer.CallOf(command.GetId()).(*progress); ok {
			return p.logContext()
		}
		return trace.ContextWithSpanContext(context.Background(), telemetry.DecodeSpanContext(command.GetSpanContext()))
	}
}

// recentCalls finds the progress of one proxy's calls by their ID, for Call.stages_of. It takes no lock.
// A call whose slot holds an unanswered one is left out, because the older call is the slower.
type recentCalls struct {
	// slots is allocated on first use, because a call on the admin port has a recentCalls to itself.
	once  sync.Once
	slots *[4096]atomic.Pointer[progress]
}

func (r *recentCalls) slot(id uint64) *atomic.Pointer[progress] {
	r.once.Do(func() { r.slots = new([len(r.slots)]atomic.Pointer[progress]) })
	return &r.slots[id%uint64(len(r.slots))]
}

func (r *recentCalls) add(p *progress) {
	slot := r.slot(p.id)
	if old := slot.Load(); old == nil || old.failed.Load() {
		slot.Store(p)
	}
}

// remove frees the slot of an answered call. One that has failed stays until the slot is needed: it
// may have timed out here just before it did in the proxy, which will then ask for it.
func (r *recentCalls) remove(p *progress, failed bool) {
	if failed {
		p.failed.Store(true)
	} else {
		r.slot(p.id).CompareAndSwap(p, nil)
	}
}

// find returns the progress of a call, or nil.
func (r *recentCalls) find(id uint64) *progress {
	if p := r.slot(id).Load(); p != nil && p.id == id {
		return p
	}
	return nil
}

// A node sends the stages of one call per spareEvery, after a burst, even if the proxy does not need
// them yet. The call may still become slow on its way back, or be among the slowest of a quiet cluster.
const spareEvery, spareBurst = 100 * time.Millisecond, 100

// spareStages is the rate limit of such calls. Unlike a rate.Limiter, it refuses without a lock.
type spareStages struct{ next atomic.Int64 }

func (s *spareStages) allow(now stage.Time) bool {
	next := stage.Time(s.next.Load())
	after := max(next, now.Add(-spareBurst*spareEvery)).Add(spareEvery)
	return next <= now && s.next.CompareAndSwap(int64(next), int64(after))
}
