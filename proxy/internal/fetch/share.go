package fetch

import (
	"context"
	"sync"
	"time"
)

// This file lets concurrent equal reads use one fetch.
//
// A caller only joins a fetch that has not started, so its result is as recent as that of a fetch of its own.
// singleflight joins a running one, which would break linearizability. Callers that arrive during a fetch
// collect for the next, and nothing is kept once they have their result.

// Group runs the fetches for requests of type R with results of type V. It is safe for concurrent use.
type Group[R, V any] struct {
	// Fetch serves all the requests, which have one key. Its context ends when all their callers have left.
	Fetch func(ctx context.Context, requests []R) (V, error)
	// Release is called for each successful result, after its last use.
	Release func(V)

	mu   sync.Mutex
	keys map[string]*queue[R, V]
}

// queue holds the fetches of one key. It exists while one of them runs.
type queue[R, V any] struct {
	latest *sharedFetch[R, V] // the last that started
	next   *sharedFetch[R, V] // the one that callers may join, or nil
}

type sharedFetch[R, V any] struct {
	requests []R
	// callers counts those that have not left, and running is set until Fetch has returned.
	callers int
	running bool
	cancel  context.CancelFunc
	done    chan struct{} // closed once value and err are set
	value   V
	err     error
}

// Do passes the result of a fetch that starts after this call to use, which must not modify it. The fetch
// waits for the previous one of the key for at most delayMax, so that one that hangs does not block the key. Do
// returns the error of the fetch or of ctx.
func (g *Group[R, V]) Do(ctx context.Context, key string, request R, delayMax time.Duration, use func(V)) error {
	q, f := g.join(ctx, key, request, delayMax)
	defer g.leave(q, f)
	select {
	case <-f.done:
		if f.err == nil {
			use(f.value)
		}
		return f.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (g *Group[R, V]) join(
	ctx context.Context, key string, request R, delayMax time.Duration,
) (*queue[R, V], *sharedFetch[R, V]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.keys == nil {
		g.keys = map[string]*queue[R, V]{}
	}
	q := g.keys[key]
	if q == nil {
		q = &queue[R, V]{}
		g.keys[key] = q
	}
	if q.next == nil {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		f, previous := &sharedFetch[R, V]{running: true, cancel: cancel, done: make(chan struct{})}, q.latest
		q.next = f
		go func() {
			defer cancel()
			previous.wait(delayMax)
			if requests := g.start(q, f); len(requests) > 0 {
				f.value, f.err = g.Fetch(ctx, requests)
			} else {
				f.err = context.Canceled
			}
			g.finish(key, q, f)
		}()
	}
	q.next.callers++
	q.next.requests = append(q.next.requests, request)
	return q, q.next
}

// wait returns when the fetch is done or after the timeout. f may be nil.
func (f *sharedFetch[R, V]) wait(timeout time.Duration) {
	if f != nil {
		select {
		case <-f.done:
		case <-time.After(timeout):
		}
	}
}

// start closes the fetch to new callers and returns its requests.
func (g *Group[R, V]) start(q *queue[R, V], f *sharedFetch[R, V]) []R {
	g.mu.Lock()
	defer g.mu.Unlock()
	q.latest, q.next = f, nil
	return f.requests
}

func (g *Group[R, V]) finish(key string, q *queue[R, V], f *sharedFetch[R, V]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f.running = false
	if q.latest == f && q.next == nil {
		delete(g.keys, key)
	}
	close(f.done)
	g.releaseIfUnused(f)
}

func (g *Group[R, V]) leave(q *queue[R, V], f *sharedFetch[R, V]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch f.callers--; {
	case f.callers > 0:
	case q.next == f: // others may still join
		f.requests = nil
	default:
		f.cancel()
		g.releaseIfUnused(f)
	}
}

func (g *Group[R, V]) releaseIfUnused(f *sharedFetch[R, V]) {
	if f.callers == 0 && !f.running && f.err == nil {
		g.Release(f.value)
	}
}
