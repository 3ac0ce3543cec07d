package outbox

import (
	"sort"
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/invariants"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// State is how far the publishing node has applied, which every message carries in addition to its changes.
type State struct {
	// Head is the last applied revision, Compact the compact revision.
	Head, Compact int64
	// LeaseSequence is the last applied lease sequence number.
	LeaseSequence uint64
	// AuthVersion is the last applied api.AuthVersion.
	AuthVersion uint64
}

// leaseStepsMax limits the buffered lease changes. A subscriber that is further behind reloads the
// lease table.
const leaseStepsMax = 1 << 16

// Ring holds the newest changes in memory. It is safe for concurrent use, but calls to Append and
// Reset must be serialized.
type Ring struct {
	// Applied, if it is set before the first Append, records when revisions are appended.
	Applied *stage.Timeline

	bytesMax int

	mu        sync.Mutex
	state     State
	base      int64 // the ring covers (base, state.Head]
	runs      []packed.Run
	bytes     int    // memory retained by runs
	leaseBase uint64 // lease changes cover (leaseBase, state.LeaseSequence]
	leases    []*feedv1.LeaseChange
	resets    uint64        // number of Reset calls
	changed   chan struct{} // closed and replaced at each change
	urgent    chan struct{} // like changed, but only for lease changes and resets
}

// NewRing returns an empty ring at the given state. It retains up to bytesMax bytes of changes, but always
// keeps the newest packed.Run (a batch of consecutive revisions).
func NewRing(state State, bytesMax int) *Ring {
	return &Ring{
		bytesMax:  bytesMax,
		state:     state,
		base:      state.Head,
		leaseBase: state.LeaseSequence,
		changed:   make(chan struct{}),
		urgent:    make(chan struct{}),
	}
}

// Append adds the changes of one or more entries. Revisions and lease changes must continue from
// the current state without gaps. next is the state after them.
func (r *Ring) Append(next State, runs []packed.Run, leases []*feedv1.LeaseChange) {
	r.Applied.Pass(next.Head)
	r.mu.Lock()
	if invariants.Enabled {
		checkContiguous(r.state, next, runs, leases)
	}
	for _, run := range runs {
		r.bytes += run.Memory()
	}
	r.runs = append(r.runs, runs...)
	r.leases = append(r.leases, leases...)
	r.state = next
	r.trim()
	r.wake(len(leases) > 0)
	r.mu.Unlock()
}

// checkContiguous checks that the changes lead from one state to the next without a gap or an overlap.
func checkContiguous(from, to State, runs []packed.Run, leases []*feedv1.LeaseChange) {
	for _, run := range runs {
		invariants.Check(run.First() == from.Head+1, "the revisions in the outbox are not contiguous")
		from.Head = run.Last()
	}
	invariants.Check(from.Head == to.Head, "the revisions in the outbox do not end at its head")
	for _, change := range leases {
		from.LeaseSequence++
		invariants.Check(change.GetSequence() == from.LeaseSequence, "the outbox's lease changes are not contiguous")
	}
	invariants.Check(from.LeaseSequence == to.LeaseSequence, "the outbox's lease changes do not end at its sequence")
}

// wake notifies waiting cursors. The caller must hold r.mu.
func (r *Ring) wake(urgent bool) {
	close(r.changed)
	r.changed = make(chan struct{})
	if urgent {
		close(r.urgent)
		r.urgent = make(chan struct{})
	}
}

// trim drops the oldest changes that exceed the limits. The caller must hold r.mu.
func (r *Ring) trim() {
	for r.bytes > r.bytesMax && len(r.runs) > 1 {
		r.bytes -= r.runs[0].Memory()
		r.base = r.runs[0].Last()
		r.runs[0], r.runs = packed.Run{}, r.runs[1:]
	}
	if over := len(r.leases) - leaseStepsMax; over > 0 {
		clear(r.leases[:over])
		r.leases = r.leases[over:]
		r.leaseBase += uint64(over)
	}
}

// Reset empties the ring and jumps to a new state, such as after a snapshot is installed. Each
// cursor's next message announces the reset.
func (r *Ring) Reset(state State) {
	r.mu.Lock()
	r.state = state
	r.base, r.leaseBase = state.Head, state.LeaseSequence
	r.runs, r.bytes, r.leases = nil, 0, nil
	r.resets++
	r.wake(true)
	r.mu.Unlock()
}

// State returns the ring's current state.
func (r *Ring) State() State {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

// Bytes returns the memory of the changes that the ring holds.
func (r *Ring) Bytes() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int64(r.bytes)
}

// Span returns the interval of revisions that the ring holds, (from, to].
func (r *Ring) Span() (from, to int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.base, r.state.Head
}

// Between returns the revisions in (after, upTo], limited to bytesMax bytes but including at least
// one if any exist. ok is false if the ring no longer holds the start of the interval.
func (r *Ring) Between(after, upTo int64, bytesMax int) (runs []packed.Run, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	runs, _, ok = r.between(after, upTo, bytesMax)
	return runs, ok
}

// between is Between for a caller that holds r.mu. The caller should decode the runs after
// unlocking, so as not to block apply.
func (r *Ring) between(after, upTo int64, bytesMax int) (runs []packed.Run, bytes int, ok bool) {
	if after < r.base {
		return nil, 0, false
	}
	first := sort.Search(len(r.runs), func(i int) bool { return r.runs[i].Last() > after })
	for _, run := range r.runs[first:] {
		if max(run.First(), after+1) > upTo {
			break
		}
		part := run.After(after).UpTo(upTo).Within(bytesMax - bytes)
		if len(runs) > 0 && bytes+part.Size() > bytesMax {
			break
		}
		runs, bytes = append(runs, part), bytes+part.Size()
		if part.Last() < run.Last() {
			break
		}
	}
	return runs, bytes, true
}
