package fanout

import (
	"context"
	"sync"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
)

// Barriers batches linearizable read barriers. Callers that arrive while one is in progress
// share the next, which starts after their call.
type Barriers struct {
	take func(context.Context) (watch.Barrier, error)

	mu      sync.Mutex
	running bool
	next    []func(watch.Barrier, error)
}

// NewBarriers returns a Barriers. take performs one linearizable read. It must enforce the request
// timeout itself and return Unavailable when that expires.
func NewBarriers(take func(context.Context) (watch.Barrier, error)) *Barriers {
	return &Barriers{take: take}
}

// Then passes a barrier that was taken after the call began to use, which must not block. One goroutine
// serves all callers, so that thousands of new watches do not each start one.
func (f *Barriers) Then(ctx context.Context, use func(watch.Barrier, error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.next = append(f.next, use)
	if !f.running {
		f.running = true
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
		f.mu.Lock()
		round := f.next
		f.next, f.running = nil, len(round) > 0
		f.mu.Unlock()
		if len(round) == 0 {
			return
		}
		barrier, err := f.take(ctx)
		for _, use := range round {
			use(barrier, err)
		}
	}
}
