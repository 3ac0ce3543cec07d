package watch

import "github.com/holdfastdb/holdfast/proxy/internal/wire"

// replay says whether a client that resumes a watch would get an event from before the watch began.
// Until a watch without a start revision has had an event, clientv3 resumes it at the revision of the
// created response, which is one too early.
type replay uint8

const (
	replayNone replay = iota
	replayUnknown
	// replayChecking means that the watch is registered from that revision, to see what the hub delivers.
	replayChecking
	replayPossible
)

// checkReplay looks for that revision in a delivery, which may begin earlier if other watches share it.
func (w *Watch) checkReplay(events *wire.Events) {
	created := w.start - 1
	if i := events.After(created - 1); i < events.Len() {
		w.replayChecked(events.Revision(i) == created)
	}
}

// replayChecked records the hub's answer, if the watch waits for it.
func (w *Watch) replayChecked(possible bool) {
	if w.replay != replayChecking {
		return
	}
	w.replay = replayNone
	if possible {
		w.replay = replayPossible
	}
}

// PrepareResume reports whether the client can resume all watches on another stream once Backlog is 0.
// The caller repeats it until then, and meanwhile passes on no request that creates a watch.
//
// A client resumes a watch after the last revision that it has received. If that revision has been
// compacted, or would cause a replay, a progress notification is queued. It is left out if no watch
// needs it, because the client has not asked for a response without events.
func (c *Core) PrepareResume(compactRevision int64) bool {
	if len(c.pending) > 0 || c.asked > 0 || c.Wanted() { // clients do not repeat a progress request
		return false
	}
	ready, notify := true, false
	for _, w := range c.watches.all {
		// Up to the latest barrier, sentRevision may only be the header of the created response.
		received := w.sentRevision > c.header.Revision && w.sentRevision >= compactRevision
		compacted := w.start <= compactRevision && !received
		mayReplay := w.replay != replayNone && w.sentRevision < w.start
		switch {
		case w.ended || !compacted && !mayReplay:
		case !w.announced || !w.current() || w.sent() < compactRevision:
			ready = false
		case !compacted && w.replay == replayUnknown:
			w.replay = replayChecking
			c.again(w)
			ready = false
		default:
			notify = true
		}
	}
	if ready && notify {
		c.answer(entry{all: true})
	}
	return ready
}
