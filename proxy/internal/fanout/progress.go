package fanout

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/clock"
)

const (
	// progressPatience is how long a progress request waits for a fence and for the watches to come to it. Without a leader, or beside a hub
	// that stands still, the client is told then how far they are.
	progressPatience = 500 * time.Millisecond
	// progressLook is the first wait for the watches. Each is half as long again as the one before: a look goes over all of a stream.
	progressLook = 200 * time.Microsecond
)

// progress answers progress requests as long as some wait. etcd answers with its present revision, so a client may ask once and wait to hear
// of a write that it was acknowledged; here that write may have gone through another proxy, and still be on its way to the hubs.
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

// reach gives the present revision when the watches have come to it, or after progressPatience. Without a fence that is what the client's
// connection has seen; one that comes too late leads to another answer.
func (cs *clientStream) reach(ctx context.Context) int64 {
	patient, cancel := context.WithTimeout(ctx, progressPatience)
	defer cancel()
	cs.server.config.Hubs.want(cs.told(0)) // mostly the fence says the same, and the hubs have answered by then
	fenced := make(chan int64)
	go func() {
		fence, err := cs.server.config.Fencer.Fence(ctx)
		if err != nil {
			return
		}
		cs.server.config.Hubs.want(fence.Header.Revision)
		select {
		case fenced <- fence.Header.Revision:
		case <-patient.Done():
			cs.with(false, func(c *watch.Core) { c.Progress(0, fence.Header.Revision) }) //nolint:contextcheck // streams to hubs are shared
		}
	}()
	select {
	case revision := <-fenced:
		for wait := progressLook; !cs.reached(revision) && clock.Pause(patient, wait) == nil; {
			wait += wait / 2
		}
		return revision
	case <-patient.Done():
		return cs.told(0)
	}
}

func (cs *clientStream) reached(revision int64) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.core.Reached(revision)
}

// want asks the hubs that have watches to say at once when they have come to a revision, which exists.
func (h *Hubs) want(revision int64) {
	h.know(revision)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.links {
		if revision > max(l.told.Load(), l.wanted.Load()) && l.watched() {
			l.wanted.Store(revision)
			l.lane.Nudge()
		}
	}
}
