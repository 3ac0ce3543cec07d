package fanout

import (
	"context"
	"sync"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
)

// Fencer batches fences (linearizable read barriers). Callers that arrive while one is in progress
// share the next, which starts after their call.
type Fencer struct {
	take func(context.Context) (watch.Fence, error)

	mu      sync.Mutex
	running bool
	next    *round
}

type round struct {
	done  chan struct{}
	fence watch.Fence
	err   error
}

// NewFencer returns a Fencer. take performs one linearizable read. It must enforce the request
// timeout itself and return Unavailable when that expires.
func NewFencer(take func(context.Context) (watch.Fence, error)) *Fencer { return &Fencer{take: take} }

// Fence returns a fence that was taken after the call began.
func (f *Fencer) Fence(ctx context.Context) (watch.Fence, error) {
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
		return r.fence, r.err
	case <-ctx.Done():
		return watch.Fence{}, ctx.Err()
	}
}

func (f *Fencer) rounds(ctx context.Context) {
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
		r.fence, r.err = f.take(ctx)
		close(r.done)
	}
}
