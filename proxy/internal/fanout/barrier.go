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
	next    *round
}

type round struct {
	done    chan struct{}
	barrier watch.Barrier
	err     error
}

// NewBarriers returns a Barriers. take performs one linearizable read. It must enforce the request
// timeout itself and return Unavailable when that expires.
func NewBarriers(take func(context.Context) (watch.Barrier, error)) *Barriers {
	return &Barriers{take: take}
}

// Wait returns a barrier that was taken after the call began.
func (f *Barriers) Wait(ctx context.Context) (watch.Barrier, error) {
	f.mu.Lock()
	if f.next == nil {
		f.next = &round{done: make(chan struct{})}
	}
	r := f.next
	if !f.running {
		f.running = true
		// Not bound to the first caller's context, since others share it.
		go f.rounds(context.WithoutCancel(ctx))
	}
	f.mu.Unlock()
	select {
	case <-r.done:
		return r.barrier, r.err
	case <-ctx.Done():
		return watch.Barrier{}, ctx.Err()
	}
}

func (f *Barriers) rounds(ctx context.Context) {
	for {
		f.mu.Lock()
		r := f.next
		f.next = nil
		if r == nil {
			f.running = false
			f.mu.Unlock()
			return
		}
		f.mu.Unlock()
		r.barrier, r.err = f.take(ctx)
		close(r.done)
	}
}
