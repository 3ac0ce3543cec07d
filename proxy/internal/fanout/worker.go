package fanout

import "sync/atomic"

// worker is the task that does one stream's work. When woken, it is run by its worker pool (crew).
// One run is called a turn, and turns never overlap.
type worker struct {
	crew *crew
	work func() (more, ok bool)
	left chan struct{} // closed when work will not run again

	state    atomic.Int32 // one of the states below
	stopping atomic.Bool

	// The crew's lock guards these fields.
	behind *worker // next worker in the queue
	alone  int     // remaining turns to run on a dedicated goroutine
}

// The states of a worker.
const (
	idle    = iota
	due     // queued for a turn
	working // running
	woken   // running, and woken since the turn began
	gone    // stopped permanently
)

// init sets the worker's pool and the function to run in each turn. work returns whether more work
// is pending, and whether it may run again.
func (w *worker) init(c *crew, work func() (more, ok bool)) {
	w.crew, w.work, w.left = c, work, make(chan struct{})
}

// wake schedules a turn that begins after the call.
func (w *worker) wake() {
	for {
		switch w.state.Load() {
		case idle:
			if w.state.CompareAndSwap(idle, due) {
				w.crew.add(w)
				return
			}
		case working:
			if w.state.CompareAndSwap(working, woken) {
				return
			}
		default:
			return
		}
	}
}

// stop blocks until work is not running and will not run again.
func (w *worker) stop() {
	w.stopping.Store(true)
	w.leave()
	<-w.left
}

// leave stops the worker if it is idle.
func (w *worker) leave() {
	if w.state.CompareAndSwap(idle, gone) {
		close(w.left)
	}
}

// turn runs work once and reports whether the worker needs another turn.
func (w *worker) turn() (again bool) {
	w.state.Store(working)
	more, ok := false, !w.stopping.Load()
	if ok {
		more, ok = w.work()
	}
	switch {
	case !ok:
		w.state.Store(gone)
		close(w.left)
		return false
	case !more && w.state.CompareAndSwap(working, idle):
		if w.stopping.Load() { // stop may have found the worker running
			w.leave()
		}
		return false
	}
	w.state.Store(due)
	return true
}

// runAlone runs the worker on the calling goroutine until it is idle.
func (w *worker) runAlone() {
	for w.turn() {
	}
}
