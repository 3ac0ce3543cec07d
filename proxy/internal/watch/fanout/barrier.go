package fanout

import (
	"context"
	"runtime"
	"sync"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
)

// barriersMax limits the barriers in progress.
const barriersMax = 8

// Barriers batches the barriers that another process supplies. Each starts after the calls that share it, and at once
// unless barriersMax are in progress: a watch misses the writes that commit while its barrier waits for another.
type Barriers struct {
	take func(context.Context) (watch.Barrier, error)

	mu      sync.Mutex
	running int
	next    []func(watch.Barrier, error)
}

// NewBarriers returns a Barriers. take takes one barrier. It must enforce the request
// timeout itself and return Unavailable when that expires.
func NewBarriers(take func(context.Context) (watch.Barrier, error)) *Barriers {
	return &Barriers{take: take}
}

// Then passes a barrier that was taken after the call began to use, which must not block. A few goroutines
// serve all callers, so that thousands of new watches do not each start one.
func (f *Barriers) Then(ctx context.Context, use func(watch.Barrier, error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.next = append(f.next, use)
	if len(f.next) == 1 && f.running < barriersMax { // otherwise a goroutine is about to take them
		f.running++
		go f.rounds(context.WithoutCancel(ctx)) // not bound to the first caller's context, since others share it
	}
}

// Wait returns a barrier that was taken after the call began.
func (f *Barriers) Wait(ctx context.Context) (watch.Barrier, error) {
	var barrier watch.Barrier
	done := make(chan error, 1)
	f.Then(ctx, func(b watch.Barrier, err error) {
		barrier = b
		done <- err
	})
	select {
	case err := <-done:
		return barrier, err
	case <-ctx.Done():
		return watch.Barrier{}, ctx.Err()
	}
}

func (f *Barriers) rounds(ctx context.Context) {
	for {
		runtime.Gosched() // on a busy CPU, this lets the requests that have already arrived share the barrier
		f.mu.Lock()
		round := f.next
		f.next = nil
		if len(round) == 0 {
			f.running--
			f.mu.Unlock()
			return
		}
		f.mu.Unlock()
		barrier, err := f.take(ctx)
		for _, use := range round {
			use(barrier, err)
		}
	}
}
