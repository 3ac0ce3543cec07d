package fanout

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// progressTimeout is how long a progress request waits for a barrier and for the watches to
	// reach it. After that, as happens without a leader or with a stalled hub, the client gets the revision
	// that the watches have reached so far.
	progressTimeout = timing.T / 2
	// progressCheckInterval is the initial poll interval while waiting for the client to read. It grows by half
	// each time, because each poll scans all watches of the stream.
	progressCheckInterval = 200 * time.Microsecond
)

// startProgress answers the pending progress requests, or starts the goroutine that does. etcd responds with its
// member's revision, so a client may ask once and expect the response to cover an acknowledged write. Here
// that write may not have reached the hubs yet. The caller holds cs.mu.
func (cs *clientStream) startProgress() {
	n := cs.core.Asked()
	if n == 0 || cs.progressing {
		return
	}
	known, usable := cs.known()
	revision, final := known.Header.Revision, usable && known.Source == watch.FromMember
	if final && cs.core.Reached(revision) {
		cs.server.config.Hubs.want(revision) // for the watches that are catching up
		cs.core.Progress(n, revision)
		return
	}
	cs.progressing = true
	go func() {
		revision := cs.reach(cs.grpc.Context(), revision, final)
		cs.with(false, func(c *watch.Core) {
			cs.progressing = false
			c.Progress(n, revision)
		})
	}()
}

// reach waits until the watches have reached a revision, for at most progressTimeout, and returns it. Unless the
// revision is final, it is first raised to that of the nearest member.
func (cs *clientStream) reach(ctx context.Context, revision int64, final bool) int64 {
	hubs := cs.server.config.Hubs
	ctx, cancel := context.WithTimeout(ctx, hubs.timing().Of(progressTimeout))
	defer cancel()
	hubs.want(revision) // usually the member's revision too, so the hubs can respond in parallel
	if !final {
		if barrier, err := cs.server.config.Nearest.Wait(ctx); err == nil {
			revision = max(revision, barrier.Header.Revision)
			hubs.want(revision)
		}
	}
	poll := time.NewTimer(progressCheckInterval)
	defer poll.Stop()
	for wait := progressCheckInterval; ; {
		advanced := *hubs.advanced.Load()
		if cs.reached(revision) {
			return revision
		}
		select {
		case <-advanced:
		case <-poll.C:
			wait += wait / 2
			poll.Reset(wait)
		case <-ctx.Done():
			return revision
		}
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
