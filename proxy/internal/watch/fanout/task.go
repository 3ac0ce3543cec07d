package fanout

import "sync/atomic"

// task does one stream's work. When woken, it is run by the worker pool.
// Its runs never overlap.
type task struct {
	workerPool *workerPool
	work       func() (more, ok bool)
	left       chan struct{} // closed when work will not run again

	state    atomic.Int32 // one of the states below
	stopping atomic.Bool

	// The pool's lock guards these fields.
	behind *task // next task in the queue
	alone  int   // remaining runs on a dedicated goroutine
}

// The states of a task.
const (
	idle    = iota
	due     // queued for a run
	working // running
	woken   // running, and woken since the run began
	gone    // stopped permanently
)

// init sets the task's pool and the function that each run calls. work returns whether more work
// is pending, and whether it may run again.
func (w *task) init(c *workerPool, work func() (more, ok bool)) {
	w.workerPool, w.work, w.left = c, work, make(chan struct{})
	c.count(1)
}

// wake schedules a run that begins after the call.
func (w *task) wake() {
	for {
		switch w.state.Load() {
		case idle:
			if w.state.CompareAndSwap(idle, due) {
				w.workerPool.add(w)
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
func (w *task) stop() {
	w.stopping.Store(true)
	w.leave()
	<-w.left
}

// leave stops the task if it is idle.
func (w *task) leave() {
	if w.state.CompareAndSwap(idle, gone) {
		w.end()
	}
}

// end is called once, when the task has entered the state gone.
func (w *task) end() {
	w.workerPool.count(-1)
	close(w.left)
}

// runOnce runs work once and reports whether the task needs another run.
func (w *task) runOnce() (again bool) {
	w.state.Store(working)
	more, ok := false, !w.stopping.Load()
	if ok {
		more, ok = w.work()
	}
	switch {
	case !ok:
		w.state.Store(gone)
		w.end()
		return false
	case !more && w.state.CompareAndSwap(working, idle):
		if w.stopping.Load() { // stop may have found the task running
			w.leave()
		}
		return false
	}
	w.state.Store(due)
	return true
}

// runAlone runs the task on the calling goroutine until it is idle.
func (w *task) runAlone() {
	for w.runOnce() {
	}
}
