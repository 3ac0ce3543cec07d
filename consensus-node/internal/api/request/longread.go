package request

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/services/base/invariants"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// This file schedules reads of many keys, so that they leave memory and CPU time for Raft, writes and
// small reads.
//
// A read first waits for the memory that it needs. It then runs in slices of about a millisecond, on at most half of
// the CPUs, and clients take turns. On a single CPU, pauses limit such reads to a share of the time while the
// node has other work. A read that is alone on an idle node never waits, and neither does an occasional short one.

const (
	slice = time.Millisecond
	// On a busy single CPU, long reads get 1/cpuShare of the time, after a burst of burstMax. A slice counts up to
	// burstMax too.
	cpuShare = 4
	burstMax = 5 * slice
	// busyFor is how long the node counts as busy after other work.
	busyFor = 50 * time.Millisecond
	// clockEvery is the number of steps between two readings of the clock.
	clockEvery = 8
	// unreservedBytes is the memory that a read may use without waiting, so that pages do not wait for huge reads.
	unreservedBytes = 256 << 10
	// Long reads may use 1/memoryShare of the process's budget.
	memoryShare = 4
	// Writes together may load 1/unqueuedShare of the budget without waiting, so that they do not wait for huge reads.
	unqueuedShare = 16
)

// scheduler admits and paces the long reads of one node. It is safe for concurrent use.
type scheduler struct {
	// Memory and CPU are exported for their metrics.
	Memory, CPU *memory.Queue
	otherWork   func() uint64 // nil if no pauses are needed
	budget      *memory.Budget
	unqueued    atomic.Int64  // see TryHold
	allowance   *rate.Limiter // of CPU time, in nanoseconds

	mu        sync.Mutex
	seen      uint64
	busyUntil time.Time
}

// newScheduler returns a scheduler. otherWork returns a number that changes whenever the node has done other work.
func newScheduler(mem *memory.Budget, processors int, otherWork func() uint64) *scheduler {
	s := &scheduler{
		Memory: mem.Queue("scan_memory", mem.Size()/memoryShare),
		CPU:    memory.NewQueue("scan_cpu", int64(max(1, processors/2))),
	}
	s.budget, s.allowance = mem, rate.NewLimiter(rate.Limit(time.Second/cpuShare), int(burstMax))
	if processors == 1 {
		s.otherWork = otherWork
	}
	return s
}

// TryHold takes the memory for a write or a list of leases, and returns the function that releases it.
// It returns nil if the caller must use Hold.
func (s *scheduler) TryHold(bytes int64) (release func()) {
	release = func() {
		held := s.unqueued.Add(-bytes)
		invariants.Check(held >= 0, "the memory of a write was released twice")
	}
	if s.unqueued.Add(bytes) > s.budget.Size()/unqueuedShare {
		release()
		return nil
	}
	return release
}

// Hold is like TryHold, but waits. It returns the errors of Begin.
func (s *scheduler) Hold(ctx context.Context, claim memory.Claim) (release func(), _ error) {
	if release := s.TryHold(claim.Cost); release != nil {
		return release, nil
	}
	if err := s.acquire(ctx, claim); err != nil {
		return nil, err
	}
	return func() { s.Memory.Release(claim.Cost) }, nil
}

func (s *scheduler) acquire(ctx context.Context, claim memory.Claim) error {
	if err := memory.FitsEver(s.budget, claim.Cost); err != nil {
		return err
	}
	if err := stage.Acquire(ctx, s.Memory, claim); err != nil {
		return err
	}
	err := memory.FitsNow(s.budget, claim.Cost)
	if err != nil {
		s.Memory.Release(claim.Cost)
	}
	return err
}

// pauseAfter records a slice of work and returns the pause that must follow it.
func (s *scheduler) pauseAfter(took time.Duration) time.Duration {
	if s.otherWork == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if seen := s.otherWork(); seen != s.seen {
		s.seen, s.busyUntil = seen, now.Add(busyFor)
	}
	if now.After(s.busyUntil) {
		return 0
	}
	return s.allowance.ReserveN(now, int(min(took, burstMax))).DelayFrom(now)
}

// pacedRead is one admitted read. It is not safe for concurrent use.
type pacedRead struct {
	scheduler *scheduler
	ctx       context.Context //nolint:containedctx // the read's context
	client    memory.Client
	reserved  int64
	began     time.Time // when the current slice began; zero if the read holds no CPU
	steps     int
	err       error
}

// Begin waits for the memory that claim.Cost states and for a first slice. It returns the errors of
// memory.Queue.Acquire and memory.FitsNow. Otherwise the caller must call End.
func (s *scheduler) Begin(ctx context.Context, claim memory.Claim) (*pacedRead, error) {
	r := &pacedRead{scheduler: s, ctx: ctx, client: claim.Client}
	if claim.Cost > unreservedBytes {
		if err := s.acquire(ctx, claim); err != nil {
			return nil, err
		}
		r.reserved = claim.Cost
	}
	if r.resume(claim.HeldBytes); r.err != nil {
		r.End()
		return nil, r.err
	}
	return r, nil
}

func (r *pacedRead) resume(heldBytes int) {
	r.err = stage.Acquire(r.ctx, r.scheduler.CPU, memory.Claim{Client: r.client, Cost: 1, HeldBytes: heldBytes})
	if r.err == nil {
		r.began = time.Now()
	}
}

// suspend ends the current slice. It keeps the CPU during the pause, so that the pause applies to all reads.
func (r *pacedRead) suspend() {
	if r.began.IsZero() {
		return
	}
	pause := r.scheduler.pauseAfter(time.Since(r.began))
	r.began = time.Time{}
	if cpu := r.scheduler.CPU; pause > 0 {
		time.AfterFunc(pause, func() { cpu.Release(1) })
	} else {
		cpu.Release(1)
	}
}

// Step must be called after each small amount of work. It waits for the next slice if the current one is over,
// and returns Err.
func (r *pacedRead) Step() error {
	if r.steps++; r.Err() == nil && r.steps%clockEvery == 0 && time.Since(r.began) >= slice {
		r.suspend()
		r.resume(0)
	}
	return r.err
}

// Blocked calls wait, which may block, while other reads use the CPU. It returns Err, which includes the error of wait.
func (r *pacedRead) Blocked(wait func() error) error {
	if r.Err() != nil {
		return r.err
	}
	r.suspend()
	if r.err = wait(); r.err == nil {
		r.resume(0)
	}
	return r.err
}

// Err returns the reason why the read must stop, or nil. Once it is set, the read's results are incomplete.
func (r *pacedRead) Err() error {
	if r.err == nil {
		r.err = r.ctx.Err()
	}
	return r.err
}

// End releases the read's memory and CPU.
func (r *pacedRead) End() {
	r.suspend()
	r.scheduler.Memory.Release(r.reserved)
}
