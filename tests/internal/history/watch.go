package history

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// Event is one change as a watch delivers it.
type Event struct {
	KV      // for a delete, only Key and Mod are set
	Deleted bool
	Prev    *KV // nil if the key did not exist or Prev was not requested
}

// String returns a short description of the event.
func (e Event) String() string {
	if e.Deleted {
		return fmt.Sprintf("%d: %s deleted", e.Mod, e.Key)
	}
	return fmt.Sprintf("%d: %v", e.Mod, e.KV)
}

// Delivery is one response of a watch.
type Delivery struct {
	At       time.Duration
	Revision int64 // header revision
	Events   []Event
	Bookmark bool // true for a progress notification
}

// Watch records one watch and its responses. It is safe for concurrent use.
type Watch struct {
	Name string
	// Key and End are the range, as in Action. Start is the requested start revision or, if there
	// was none, the revision after that of the created response.
	Key, End  string
	Start     int64
	WantsPrev bool
	// NoPut and NoDelete filter out puts and deletes.
	NoPut, NoDelete bool

	mu         sync.Mutex
	deliveries []Delivery
	ended      error
	compacted  int64 // compact revision of the final response
	changed    chan struct{}
}

// Add appends a response.
func (w *Watch) Add(d Delivery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deliveries = append(w.deliveries, d)
	w.notify()
}

// Finish records that the watch ended with err. compacted is the compact revision that the server
// returned, or 0.
func (w *Watch) Finish(err error, compacted int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended, w.compacted = err, compacted
	w.notify()
}

func (w *Watch) notify() {
	if w.changed != nil {
		close(w.changed)
		w.changed = nil
	}
}

// Ended returns the error that ended the watch, or nil if it is active.
func (w *Watch) Ended() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ended
}

// Deliveries returns the responses so far.
func (w *Watch) Deliveries() []Delivery {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clip(w.deliveries)
}

// Seen returns the revision up to which the watch is complete, according to its events and
// bookmarks, and a channel that is closed on the next update.
func (w *Watch) Seen() (int64, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.changed == nil {
		w.changed = make(chan struct{})
	}
	return seen(w.Start, w.deliveries), w.changed
}

// Next returns the revision from which a new watch resumes this one.
func (w *Watch) Next() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return max(seen(w.Start, w.deliveries)+1, w.compacted)
}

func seen(start int64, deliveries []Delivery) int64 {
	if len(deliveries) == 0 {
		return start - 1
	}
	d := deliveries[len(deliveries)-1]
	if d.Bookmark {
		return max(start-1, d.Revision)
	}
	return d.Events[len(d.Events)-1].Mod
}

// wants reports whether the watch should deliver e.
func (w *Watch) wants(e Event) bool {
	if e.Deleted && w.NoDelete || !e.Deleted && w.NoPut {
		return false
	}
	return w.covers(e.Key)
}

func (w *Watch) covers(key string) bool {
	switch w.End {
	case "":
		return key == w.Key
	case "\x00":
		return key >= w.Key
	default:
		return key >= w.Key && key < w.End
	}
}
