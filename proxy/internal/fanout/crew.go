package fanout

import (
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// stuckAfter is the interval between checks for turns that are blocked on a client that does
	// not read. A turn is detected after one to two intervals; until then other workers wait.
	stuckAfter = 5 * time.Millisecond
	// aloneTurns is the number of turns that a worker runs on a dedicated goroutine after it was
	// stuck.
	aloneTurns = 1000
)

// crew is a worker pool that runs workers in the order in which they were woken, on GOMAXPROCS
// goroutines. Waking and parking a goroutine per stream would cost more than the turn itself. Also,
// when one goroutine sends on many streams that share a connection, the writes are batched.
//
// A goroutine that is stuck in a turn is left to finish it and is replaced. All queued workers then
// get dedicated goroutines, because they may be just as slow.
type crew struct {
	most int // maximum goroutines, excluding stuck and dedicated ones

	mu          sync.Mutex
	hands       []*hand // len(hands) == most whenever a worker is queued
	spare       []*hand // free list; mostly idle streams wake one at a time
	first, last *worker // queue of workers, linked by worker.behind
	look        *time.Timer
	looking     bool // the look timer is pending or running
}

// hand is one goroutine of the pool. The crew's lock guards it.
type hand struct {
	run   func()
	at    *worker
	turns int // turns started so far
	seen  int // value of turns at the last check
	stuck bool
}

func newCrew() *crew { return &crew{most: runtime.GOMAXPROCS(0)} }

// add schedules a worker's next turn, after those already queued.
func (c *crew) add(w *worker) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case w.alone > 0:
		w.alone--
		go w.runAlone()
	case len(c.hands) < c.most: // the queue is empty
		go c.hire(w).run()
		c.lookLater()
	case c.first == nil:
		c.first, c.last = w, w
	default:
		c.last.behind, c.last = w, w
	}
}

// hire adds a hand to the pool, with w as its first worker.
func (c *crew) hire(w *worker) *hand {
	var h *hand
	if last := len(c.spare) - 1; last >= 0 {
		h, c.spare = c.spare[last], c.spare[:last]
	} else {
		h = &hand{}
		h.run = func() { c.run(h) }
	}
	h.at, h.turns, h.seen = w, 1, 0
	c.hands = append(c.hands, h)
	return h
}

func (c *crew) run(h *hand) {
	for w := h.at; w != nil; w = c.next(h) {
		if w.turn() {
			c.add(w)
		}
	}
}

// next returns the longest-waiting worker for the hand, or nil if the hand should exit.
func (c *crew) next(h *hand) *worker {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case h.stuck: // the hand has been replaced
		return nil
	case c.first == nil:
		c.hands = slices.DeleteFunc(c.hands, func(other *hand) bool { return other == h })
		h.at = nil
		c.spare = append(c.spare, h)
		return nil
	}
	h.at = c.pop()
	h.turns++
	return h.at
}

// pop removes and returns the first queued worker.
func (c *crew) pop() *worker {
	w := c.first
	if c.first, w.behind = w.behind, nil; c.first == nil {
		c.last = nil // do not keep a worker alive after its stream ends
	}
	return w
}

// lookLater schedules replaceStuck to run after stuckAfter, unless it is already scheduled.
func (c *crew) lookLater() {
	switch {
	case c.looking:
		return
	case c.look == nil:
		c.look = time.AfterFunc(stuckAfter, c.replaceStuck)
	default:
		c.look.Reset(stuckAfter)
	}
	c.looking = true
}

// replaceStuck removes from the pool the hands that are still in the same turn as at its last run.
func (c *crew) replaceStuck() {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := len(c.hands)
	c.hands = slices.DeleteFunc(c.hands, func(h *hand) bool {
		h.stuck = h.turns == h.seen
		h.seen = h.turns
		if h.stuck {
			h.at.alone = aloneTurns
		}
		return h.stuck
	})
	for len(c.hands) < all && c.first != nil {
		go c.pop().runAlone()
	}
	c.looking = false
	if len(c.hands) > 0 {
		c.lookLater()
	}
}
