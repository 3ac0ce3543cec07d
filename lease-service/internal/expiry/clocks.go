package expiry

import (
	"math"
	"time"
	"unsafe"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// State is the expiry state of a lease.
type State uint8

// The states. The package comment shows the transitions.
const (
	Foreign State = iota
	Live
	Stopped
	Deciding
	Gone
)

// String returns the state's name in lower case.
func (s State) String() string {
	return [...]string{"foreign", "live", "stopped", "deciding", "gone"}[s]
}

// runs reports whether the timer of a lease in this state is running.
func (s State) runs() bool { return s == Live || s == Stopped }

// Lease is the local state of one lease.
type Lease struct {
	ID int64
	// Granted is the sequence number of the lease's grant, which is unique, or 0 if the consensus tier did
	// not record it.
	Granted uint64
	TTLS    int64
	// RemainingS is the checkpointed remaining TTL in seconds, or 0 if there is no checkpoint.
	RemainingS int64
	State      State
	// Recording is set while a checkpoint may be in flight.
	Recording bool
	// renewedMs is the time of renewal. It wraps around, so that the two fields fit into padding.
	renewal   Renewal
	renewedMs uint32
	// Deadline is valid in Live, Stopped and Deciding.
	Deadline time.Duration
	// Limit is when the checkpoint runs out. It is valid in every state while RemainingS is not 0. Until then,
	// a Restarted lease keeps here the time at which its first checkpoint is due.
	Limit time.Duration
}

// end returns the earliest time at which a running lease is known to have run out.
func (l Lease) end() time.Duration {
	if l.RemainingS > 0 {
		return min(l.Deadline, l.Limit)
	}
	return l.Deadline
}

// InitialTTLS returns the seconds to allow if the last renewal is unknown: the checkpointed remaining TTL
// if there is one, otherwise the TTL.
func (l Lease) InitialTTLS() int64 {
	if l.RemainingS > 0 {
		return min(l.RemainingS, l.TTLS)
	}
	return l.TTLS
}

// secondsMax is the largest time.Duration in whole seconds.
const secondsMax = math.MaxInt64 / int64(time.Second)

// seconds converts to a duration without overflow.
func seconds(n int64) time.Duration { return time.Duration(min(n, secondsMax)) * time.Second }

// Deadline returns base plus n seconds, saturating at the largest time.Duration.
func Deadline(base time.Duration, n int64) time.Duration {
	if n >= secondsMax || base > never-seconds(n) {
		return never
	}
	return base + seconds(n)
}

// slot is a lease in memory.
type slot struct {
	Lease
	// key orders the heap; it is at most Deadline.
	key time.Duration
	// pos is the index in the heap, or -1.
	pos int32
	// loaded is the value of Clocks.round at the last Put. Sweep removes the leases where the two differ.
	loaded  bool
	urgency Urgency
	// queued is set while the lease is in Clocks.queue.
	queued bool
}

// Clocks holds the timers of all leases. Create one with New.
type Clocks struct {
	// Grace is how long after its deadline a lease becomes due.
	Grace time.Duration
	// Timing sets the interval between attempts at a checkpoint.
	Timing timing.Model

	slots   pages[slot]
	free    pages[int32]
	index   map[int64]int32
	last    int32 // slot last visited by find or Each, which is often needed again
	heap    pages[int32]
	round   bool // flips with each load
	running int
	// every is the longest interval between two checkpoints of a lease.
	every time.Duration
	// queue holds the leases whose checkpoint is due.
	queue []int64
	// leaving counts the leases whose urgency is Leaving.
	leaving int
	// lastMove is when a lease was last restarted, or raised to Moved or Leaving.
	lastMove time.Duration
	// listed holds the IDs of overdue leases for Due, in the row order of the consensus tier's lease table.
	listed []uint64
}

// New returns an empty Clocks. every is the longest interval between two checkpoints of a lease; 0
// disables checkpoints.
func New(every time.Duration) *Clocks { return &Clocks{index: map[int64]int32{}, every: every} }

func (c *Clocks) slot(i int32) *slot { return c.slots.at(int(i)) }

// find returns the slot index of a lease.
func (c *Clocks) find(id int64) (i int32, ok bool) {
	if int(c.last) < c.slots.len && c.slot(c.last).ID == id {
		return c.last, id != 0
	}
	if i, ok = c.index[id]; ok {
		c.last = i
	}
	return i, ok
}

// Len returns the number of leases.
func (c *Clocks) Len() int { return len(c.index) }

const (
	slotBytes  = int(unsafe.Sizeof(slot{}))
	entryBytes = 17 // eight 16-byte map slots share an 8-byte control word
)

// Bytes estimates the memory in use. It does not shrink below the peak.
func (c *Clocks) Bytes() int {
	return c.slots.cap()*slotBytes + (c.heap.cap()+c.free.cap())*4 + cap(c.listed)*8 + places(c.slots.len)*entryBytes
}

// places returns the capacity of a map that has held the given number of entries.
func places(entries int) int {
	n := 8
	for n*7/8 < entries {
		n *= 2
	}
	return n
}

// Running returns the number of leases that this instance owns.
func (c *Clocks) Running() int { return c.running }

// Get returns a lease and whether it exists.
func (c *Clocks) Get(id int64) (Lease, bool) {
	i, ok := c.find(id)
	if !ok {
		return Lease{}, false
	}
	return c.slot(i).Lease, true
}

// Put adds a lease as Foreign (not owned here), or updates the TTL and checkpoint of a known one without
// affecting its timer. A different grant sequence means a different lease, which replaces the known one.
func (c *Clocks) Put(id int64, granted uint64, ttlS, remainingS int64) {
	i, ok := c.find(id)
	if ok && c.slot(i).Granted != granted {
		c.Remove(id)
		ok = false
	}
	if !ok {
		i = c.take()
		*c.slot(i) = slot{ID: id, Granted: granted, pos: -1}
		c.index[id] = i
	}
	s := c.slot(i)
	s.TTLS, s.RemainingS, s.loaded = ttlS, remainingS, c.round
}

// take returns a free slot.
func (c *Clocks) take() int32 {
	if c.free.len > 0 {
		return c.free.pop()
	}
	c.slots.push(slot{})
	return int32(c.slots.len - 1)
}

// Remove deletes a lease and returns its last state.
func (c *Clocks) Remove(id int64) (Lease, bool) {
	i, ok := c.find(id)
	if !ok {
		return Lease{}, false
	}
	lease := c.slot(i).Lease
	c.become(i, Foreign)
	delete(c.index, id)
	*c.slot(i) = slot{pos: -1}
	c.free.push(i)
	return lease, true
}

// Each calls fn for every lease, in no particular order. fn may start and drop timers, but must not
// call Put or Remove.
func (c *Clocks) Each(fn func(Lease)) {
	for i := range int32(c.slots.len) {
		if s := c.slot(i); s.ID != 0 {
			c.last = i
			fn(s.Lease)
		}
	}
}

// BeginLoad starts a reload. The caller then calls Put for every lease, and finally Sweep.
func (c *Clocks) BeginLoad() { c.round = !c.round }

// Sweep removes the leases that were not passed to Put since BeginLoad.
func (c *Clocks) Sweep() {
	for i := range int32(c.slots.len) {
		if s := c.slot(i); s.ID != 0 && s.loaded != c.round {
			c.last = i
			c.Remove(s.ID)
		}
	}
}
