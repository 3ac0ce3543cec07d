package fanout

import (
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// stuckAfter is the interval between checks for runs that are blocked on a client that does
	// not read. A run is detected after one to two intervals; until then other tasks wait.
	stuckAfter = 5 * time.Millisecond
	// dedicatedRuns is the number of runs that a task gets on a dedicated goroutine after it was
	// stuck.
	dedicatedRuns = 1000
)

// workerPool runs tasks in the order in which they were woken, on GOMAXPROCS
// goroutines. Waking and parking a goroutine per stream would cost more than the run itself. Also,
// when one goroutine sends on many streams that share a connection, the writes are batched. Without
// the pool an event takes about 1.35x the CPU time in the benchmark row watch-1000 (standalone).
//
// A goroutine that is stuck in a run is left to finish it and is replaced. All queued tasks then
// get dedicated goroutines, because they may be just as slow.
type workerPool struct {
	most int // maximum goroutines, excluding stuck and dedicated ones

	mu          sync.Mutex
	workers     []*poolWorker // len(workers) == most whenever a task is queued
	spare       []*poolWorker // waiting for a task; a new goroutine would have to grow its stack for each event
	tasks       int           // that have not stopped; without any, there are no spare workers
	first, last *task         // queue of tasks, linked by task.behind
	check       *time.Timer
	checking    bool // the check timer is pending or running
}

// poolWorker is one goroutine of the pool. The pool's lock guards it.
type poolWorker struct {
	given chan *task // receives a spare worker's next task, or is closed
	at    *task
	runs  int // runs started so far
	seen  int // value of runs at the last check
	stuck bool
}

func newWorkerPool() *workerPool { return &workerPool{most: runtime.GOMAXPROCS(0)} }

// add schedules a task's next run, after those already queued.
func (c *workerPool) add(w *task) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case w.alone > 0:
		w.alone--
		go w.runAlone()
	case len(c.workers) < c.most: // the queue is empty
		c.startWorker(w)
		c.scheduleCheck()
	case c.first == nil:
		c.first, c.last = w, w
	default:
		c.last.behind, c.last = w, w
	}
}

// startWorker adds a worker to the pool, with w as its first task.
func (c *workerPool) startWorker(w *task) {
	var h *poolWorker
	if last := len(c.spare) - 1; last >= 0 {
		h, c.spare = c.spare[last], c.spare[:last]
	} else {
		h = &poolWorker{given: make(chan *task, 1)}
		go c.run(h)
	}
	h.at, h.runs, h.seen = w, 1, 0
	c.workers = append(c.workers, h)
	h.given <- w
}

func (c *workerPool) run(h *poolWorker) {
	for w := range h.given {
		for ; w != nil; w = c.next(h) {
			if w.runOnce() {
				c.add(w)
			}
		}
	}
}

// count changes the number of tasks that have not stopped.
func (c *workerPool) count(change int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tasks += change
	c.dismissUnneeded()
}

// dismissUnneeded ends the spare workers if there is no task left.
func (c *workerPool) dismissUnneeded() {
	if c.tasks > 0 {
		return
	}
	for _, h := range c.spare {
		close(h.given)
	}
	c.spare = nil
}

// next returns the longest-waiting task for the worker, or nil if the worker has left the pool.
func (c *workerPool) next(h *poolWorker) *task {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case h.stuck: // the worker has been replaced
		close(h.given)
		return nil
	case c.first == nil:
		c.workers = slices.DeleteFunc(c.workers, func(other *poolWorker) bool { return other == h })
		h.at = nil
		c.spare = append(c.spare, h)
		c.dismissUnneeded()
		if len(c.workers) == 0 && c.check.Stop() { // the check would wake an idle process
			c.checking = false
		}
		return nil
	}
	h.at = c.pop()
	h.runs++
	return h.at
}

// pop removes and returns the first queued task.
func (c *workerPool) pop() *task {
	w := c.first
	if c.first, w.behind = w.behind, nil; c.first == nil {
		c.last = nil // do not keep a task alive after its stream ends
	}
	return w
}

// scheduleCheck schedules replaceStuck to run after stuckAfter, unless it is already scheduled.
func (c *workerPool) scheduleCheck() {
	switch {
	case c.checking:
		return
	case c.check == nil:
		c.check = time.AfterFunc(stuckAfter, c.replaceStuck)
	default:
		c.check.Reset(stuckAfter)
	}
	c.checking = true
}

// replaceStuck removes from the pool the workers that have been running the same task without returning since
// the previous check.
func (c *workerPool) replaceStuck() {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := len(c.workers)
	c.workers = slices.DeleteFunc(c.workers, func(h *poolWorker) bool {
		h.stuck = h.runs == h.seen
		h.seen = h.runs
		if h.stuck {
			h.at.alone = dedicatedRuns
		}
		return h.stuck
	})
	for len(c.workers) < all && c.first != nil {
		go c.pop().runAlone()
	}
	c.checking = false
	if len(c.workers) > 0 {
		c.scheduleCheck()
	}
}
