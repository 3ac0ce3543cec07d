package request

import (
	"sync"
	"time"
)

const (
	// A member runs one more round at a time for each roundEvery that its fastest recent read index took, up to
	// roundsMax. The fastest shows the distance to the other members, whatever the load.
	roundEvery = 10 * time.Millisecond
	roundsMax  = 32
	// recentRounds to twice as many count as recent.
	recentRounds = 256
)

// readRound batches linearizable reads: all that arrive while one round is being answered share the next read
// index. A busier node therefore requests fewer read indexes per read, which matters because each costs work
// on a majority of members. Between far members rounds overlap, or a read would wait for two.
type readRound struct {
	mu      sync.Mutex
	waiting []read
	running int // goroutines that answer rounds
	// lastSize is the number of reads in the latest round. The next one starts with that capacity.
	lastSize int
	// fastest is the shortest of the recent waits for a read index, and next that of the latest of them.
	fastest, next time.Duration
	observed      int
}

// add queues reads and reports whether the caller must start a goroutine that calls take.
func (q *readRound) add(reads []read) (begin bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	// If reads are waiting and there is room, a goroutine has been started for them.
	begin = len(q.waiting) == 0 && q.running < min(1+int(q.fastest/roundEvery), roundsMax)
	if q.waiting == nil {
		q.waiting = make([]read, 0, max(q.lastSize, len(reads)))
	}
	q.waiting = append(q.waiting, reads...)
	if begin {
		q.running++
	}
	return begin
}

// take returns the queued reads. If there are none, the calling goroutine must end.
func (q *readRound) take() []read {
	q.mu.Lock()
	defer q.mu.Unlock()
	reads := q.waiting
	q.waiting = nil
	if len(reads) == 0 {
		q.running--
	} else {
		q.lastSize = len(reads)
	}
	return reads
}

// observe records how long a round waited for its read index.
func (q *readRound) observe(took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.observed == 0:
		q.fastest, q.next = took, took
	case q.observed%recentRounds == 0:
		q.fastest, q.next = q.next, took
	}
	q.fastest, q.next = min(q.fastest, took), min(q.next, took)
	q.observed++
}
