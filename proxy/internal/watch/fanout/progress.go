package fanout

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// progressTimeout is how long a progress request waits for a barrier and for the watches to
	// reach it. After that, as happens without a leader or with a stalled hub, the client gets the revision
	// that the watches have reached so far.
	progressTimeout = timing.T / 2
	// progressCheckInterval is the initial poll interval while waiting for the watches. It grows by half
	// each time, because each poll scans all watches of the stream.
	progressCheckInterval = 200 * time.Microsecond
)

// progress answers progress requests until none is pending. etcd responds with its current
// revision, so a client may ask once and expect the response to cover an acknowledged write. Here
// that write may have gone through another proxy and may not have reached the hubs yet.
func (cs *clientStream) progress(ctx context.Context) {
	for {
		cs.mu.Lock()
		n := cs.core.Asked()
		cs.progressing = n > 0
		cs.mu.Unlock()
		if n == 0 {
			return
		}
		revision := cs.reach(ctx)
		cs.with(false, func(c *watch.Core) { c.Progress(n, revision) }) //nolint:contextcheck // streams to hubs are shared
	}
}

// reach returns the current revision once the watches have reached it, or after progressTimeout.
// If no barrier arrives in time, it returns the highest revision that the client's connection has
// seen, and a late barrier triggers another response.
func (cs *clientStream) reach(ctx context.Context) int64 {
	bounded, cancel := context.WithTimeout(ctx, cs.server.config.Hubs.timing().Of(progressTimeout))
	defer cancel()
	cs.server.config.Hubs.want(cs.raiseRevision(0)) // usually the barrier's revision, so the hubs can respond in parallel
	revisions := make(chan int64)
	go func() {
		barrier, err := cs.server.config.Barriers.Wait(ctx)
		if err != nil {
			return
		}
		cs.server.config.Hubs.want(barrier.Header.Revision)
		select {
		case revisions <- barrier.Header.Revision:
		case <-bounded.Done():
			cs.with(false, func(c *watch.Core) { c.Progress(0, barrier.Header.Revision) }) //nolint:contextcheck // streams to hubs are shared
		}
	}()
	select {
	case revision := <-revisions:
		for wait := progressCheckInterval; !cs.reached(revision) && clock.Pause(bounded, wait) == nil; {
			wait += wait / 2
		}
		return revision
	case <-bounded.Done():
		return cs.raiseRevision(0)
	}
}

func (cs *clientStream) reached(revision int64) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.core.Reached(revision)
}

// want asks the hubs to report as soon as they reach a revision, which must
// exist.
func (h *Hubs) want(revision int64) {
	h.know(revision)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.links {
		if revision > max(l.raiseRevision.Load(), l.wanted.Load()) {
			l.wanted.Store(revision)
			l.sendQueue.Nudge()
		}
	}
}
