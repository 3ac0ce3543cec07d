package history

import (
	"slices"
	"sync"
	"time"
)

// Record holds the observations of all clients of a cluster. It is safe for concurrent use.
type Record struct {
	// CompactsPrevious is set before the check if etcd has served watches. It omits any previous
	// value that a compaction has removed, and its headers may cover events that are still to come.
	CompactsPrevious bool

	mu          sync.Mutex
	ops         []Op
	watches     []*Watch
	leases      []*Lease
	compactions []Compaction
	hashes      []Hash
	changed     chan struct{}
	done        int // number of acknowledged writes
}

// Compaction is a requested compaction, regardless of its outcome.
type Compaction struct {
	Revision int64
	Call     time.Duration
}

// Hash is one node's response to HashKV.
type Hash struct {
	Node              string
	Revision, Compact int64
	Hash              uint32
}

// Add adds an operation that has returned.
func (r *Record) Add(op Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ops = append(r.ops, op)
	if op.Outcome == Done && op.Request.Writes() {
		r.done++
		if r.changed != nil {
			close(r.changed)
			r.changed = nil
		}
	}
}

// AddWatch adds a watch that is still receiving responses.
func (r *Record) AddWatch(w *Watch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watches = append(r.watches, w)
}

// AddLease adds a lease before it is granted.
func (r *Record) AddLease(l *Lease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leases = append(r.leases, l)
}

// AddCompaction adds a compaction before it is requested.
func (r *Record) AddCompaction(c Compaction) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.compactions = append(r.compactions, c)
}

// AddHash adds a node's hash.
func (r *Record) AddHash(h Hash) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hashes = append(r.hashes, h)
}

// Acknowledged returns the number of acknowledged writes and a channel that is closed on the next
// one.
func (r *Record) Acknowledged() (int, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return r.done, r.changed
}

// Ops returns the operations so far.
func (r *Record) Ops() []Op {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ops)
}

// Newest returns the highest revision that any operation returned.
func (r *Record) Newest() (newest int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, op := range r.ops {
		newest = max(newest, op.Response.Revision)
	}
	return newest
}

// Watches returns all watches.
func (r *Record) Watches() []*Watch {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.watches)
}

// Leases returns all leases.
func (r *Record) Leases() []*Lease {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.leases)
}

// Hashes returns all hashes.
func (r *Record) Hashes() []Hash {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.hashes)
}

// compacted returns the highest compaction revision requested by the given time.
func (r *Record) compacted(by time.Duration) (revision int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.compactions {
		if c.Call <= by {
			revision = max(revision, c.Revision)
		}
	}
	return revision
}
