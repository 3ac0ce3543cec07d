package outbox

import (
	"sort"
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/packed"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// State is what every message says about the speaker besides its changes.
type State struct {
	// Head is the last applied revision, Compact the compact revision.
	Head, Compact int64
	// LeaseSequence is the last applied step of the lease sequence.
	LeaseSequence uint64
}

// leaseStepsMax bounds the lease changes kept; a follower that is further behind reads the lease table instead.
const leaseStepsMax = 1 << 16

// Ring holds the newest changes in memory. All methods may be called from any goroutine; Append and Reset from one at
// a time.
type Ring struct {
	bytesMax int

	mu        sync.Mutex
	state     State
	base      int64 // the ring covers (base, state.Head]
	runs      []packed.Run
	bytes     int    // of memory
	leaseBase uint64 // lease changes cover (leaseBase, state.LeaseSequence]
	leases    []*feedv1.LeaseChange
	resets    uint64        // how often Reset was called
	changed   chan struct{} // closed and replaced at each change
	urgent    chan struct{} // the same at those of leases, and at a reset
}

// NewRing makes a ring that begins at the given state with nothing in it. It keeps changes that take at most
// bytesMax bytes of memory, and always the last run.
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

// Append adds what one or more entries changed. Revisions continue at state.Head+1 without a gap, lease changes at the next
// sequence; next is the state after them.
func (r *Ring) Append(next State, runs []packed.Run, leases []*feedv1.LeaseChange) {
	r.mu.Lock()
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

// wake tells cursors that there is something to tell; the caller holds the lock.
func (r *Ring) wake(urgent bool) {
	close(r.changed)
	r.changed = make(chan struct{})
	if urgent {
		close(r.urgent)
		r.urgent = make(chan struct{})
	}
}

// trim drops the oldest changes past the bounds; the caller holds the lock.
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

// Reset says that the state jumped, as after the install of a snapshot: the ring is empty at the new state and every
// cursor tells a reset before anything else.
func (r *Ring) Reset(state State) {
	r.mu.Lock()
	r.state = state
	r.base, r.leaseBase = state.Head, state.LeaseSequence
	r.runs, r.bytes, r.leases = nil, 0, nil
	r.resets++
	r.wake(true)
	r.mu.Unlock()
}

// State gives what the ring stands at now.
func (r *Ring) State() State {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

// Span gives the interval of revisions that the ring holds: (from, to].
func (r *Ring) Span() (from, to int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.base, r.state.Head
}

// Between gives the revisions of (after, upTo], up to a bound in bytes and at least one if there is any. It is false if the
// ring no longer holds them all.
func (r *Ring) Between(after, upTo int64, bytesMax int) (runs []packed.Run, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	runs, _, ok = r.between(after, upTo, bytesMax)
	return runs, ok
}

// between is Between for a caller that holds the lock. It decodes without that: apply would wait.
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
