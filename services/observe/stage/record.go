package stage

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/holdfastdb/holdfast/services/memory"
)

// stagesMax limits the stages of a Record, and so the size of a trace. A further stage is added to
// the latest one of its kind, unless it is the first.
const stagesMax = 64

// Record holds the stages of one call. It is also the call's context, so that it needs no allocation
// if it is part of the call's other state. It is safe for concurrent use once its fields are set. A
// nil Record has no stages and ignores new ones.
type Record struct {
	context.Context
	// Began is when the call arrived.
	Began Time
	// DetailFrom is the time from which the call is of interest, so that even its ordinary steps are
	// recorded. It is 0 for a call that is of interest from the start.
	DetailFrom Time
	// Incomplete is set if a Stage.Inner is about to receive stages from another process.
	Incomplete atomic.Bool
	// Logged is set once a slow log names the call's trace, which should therefore be kept.
	Logged atomic.Bool

	mu     sync.Mutex
	stages []Stage
}

type recordKey struct{}

// Value implements context.Context.
func (r *Record) Value(key any) any {
	if _, ok := key.(recordKey); ok {
		return r
	}
	return r.Context.Value(key)
}

// From returns the Record of a context, or nil.
func From(ctx context.Context) *Record {
	r, _ := ctx.Value(recordKey{}).(*Record)
	return r
}

// With returns a context whose stages go to r. A nil r suits work that the call of ctx does not wait for.
func With(ctx context.Context, r *Record) context.Context {
	return context.WithValue(ctx, recordKey{}, r)
}

// Stages returns a copy of the stages so far.
func (r *Record) Stages() []Stage {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.stages)
}

// Empty reports whether there are no stages.
func (r *Record) Empty() bool {
	if r == nil {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.stages) == 0
}

// Inherit sets the flags that are set in the Record of work that was done for this call.
func (r *Record) Inherit(inner *Record) {
	r.Incomplete.CompareAndSwap(false, inner.Incomplete.Load())
	r.Logged.CompareAndSwap(false, inner.Logged.Load())
}

// Add records stages that have ended.
func (r *Record) Add(stages ...Stage) {
	if r == nil || len(stages) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range stages {
		r.add(s)
	}
}

// add appends s, or counts it as a repeat. A long read, for example, queues once per millisecond.
func (r *Record) add(s Stage) {
	full := len(r.stages) >= stagesMax
	for i := len(r.stages) - 1; i >= 0; i-- {
		last := &r.stages[i]
		if last.End != 0 && last.kind() == s.kind() && (full || last.repeatedBy(&s)) {
			last.End = last.End.Add(s.Duration())
			last.Repeats += 1 + s.Repeats
			return
		}
		if !full {
			break
		}
	}
	r.stages = append(r.stages, s)
}

// repeatedBy reports whether next says nothing new, and follows s.
func (s *Stage) repeatedBy(next *Stage) bool {
	return s.leaf() && next.leaf() && s.Outcome == next.Outcome && s.Key == next.Key && next.Start >= s.End
}

func (s *Stage) leaf() bool { return len(s.Children) == 0 && s.Inner == nil && s.Reported == nil }

// Begin starts a stage of the call of ctx, and returns the function that ends it. Until then,
// Record.Stages shows it as lasting.
func Begin(ctx context.Context, s Stage) (end func()) {
	r := From(ctx)
	if r == nil {
		return func() {}
	}
	s.Start = Now()
	kind, start := s.kind(), s.Start
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stages = append(r.stages, s)
	return func() { r.end(kind, start) }
}

func (r *Record) end(of kind, start Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, s := range slices.Backward(r.stages) {
		if s.End == 0 && s.Start == start && s.kind() == of {
			r.stages = slices.Delete(r.stages, i, i+1)
			s.End = Now()
			r.add(s)
			return
		}
	}
}

// Acquire is queue.Acquire, and records a wait as a stage of the call of ctx.
func Acquire(ctx context.Context, queue *memory.Queue, claim memory.Claim) error {
	if queue.TryAcquire(claim.Cost) {
		return nil
	}
	defer Begin(ctx, Stage{Name: Queue + queue.Name()})()
	return queue.Acquire(ctx, claim)
}
