package expiry

import (
	"math"
	"time"
	"unsafe"
)

// State is what is being done about a lease.
type State uint8

// The states; see the package comment for the arrows.
const (
	Foreign State = iota
	Live
	Stopped
	Deciding
	Gone
)

// String is the state's name in lower case.
func (s State) String() string {
	return [...]string{"foreign", "live", "stopped", "deciding", "gone"}[s]
}

// runs tells whether the deadline of a lease counts down to a decision.
func (s State) runs() bool { return s == Live || s == Stopped }

// Lease is what is known of one lease.
type Lease struct {
	ID int64
	// Granted is the lease sequence of its grant, which no other lease has; 0 if the consensus tier did not record it.
	Granted uint64
	TTLS    int64
	// RemainingS is the checkpointed rest in seconds, 0 if there is none.
	RemainingS int64
	State      State
	// Recording tells that a rest may be on its way to the table.
	Recording bool
	// Deadline counts in Live, Stopped and Deciding.
	Deadline time.Duration
	// Limit is when the checkpoint runs out. It counts in every state, while RemainingS is not 0.
	Limit time.Duration
}

// end returns the earliest time at which a running lease is known to have run out.
func (l Lease) end() time.Duration {
	if l.RemainingS > 0 {
		return min(l.Deadline, l.Limit)
	}
	return l.Deadline
}

// RestS is how long the lease has when its last renewal is not known, in seconds: the checkpointed rest, else the TTL.
func (l Lease) RestS() int64 {
	if l.RemainingS > 0 {
		return min(l.RemainingS, l.TTLS)
	}
	return l.TTLS
}

// secondsMax is the longest time in whole seconds.
const secondsMax = math.MaxInt64 / int64(time.Second)

// seconds converts to a duration without overflow.
func seconds(n int64) time.Duration { return time.Duration(min(n, secondsMax)) * time.Second }

// Deadline is base and so many seconds, at most the end of time.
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
	// pos is the place in the heap, -1 if not there.
	pos int32
	// loaded is the value of Clocks.round at the last Put.
	loaded  bool
	urgency Urgency
	// queued is set while the lease is in Clocks.queue.
	queued bool
}

// Clocks holds all leases. Make one with New.
type Clocks struct {
	slots   pages[slot]
	free    pages[int32]
	index   map[int64]int32
	last    int32 // the slot that find gave, or Each, which is often asked for again
	heap    pages[int32]
	round   bool // flips with each load
	running int
	// every is the longest interval between two checkpoints of a lease.
	every time.Duration
	// queue holds the leases whose checkpoint is due.
	queue []int64
	// leaving counts the leases whose urgency is Leaving.
	leaving int
	// lastMove is when a lease was last raised to Moved or Leaving.
	lastMove time.Duration
	// listed are leases that were overdue, for Due to decide upon, in the order of the consensus tier's table.
	listed []uint64
}

// New makes an empty Clocks, with the longest interval between two checkpoints of a lease; 0 disables checkpoints.
func New(every time.Duration) *Clocks { return &Clocks{index: map[int64]int32{}, every: every} }

func (c *Clocks) slot(i int32) *slot { return c.slots.at(int(i)) }

// find gives the slot of a lease.
func (c *Clocks) find(id int64) (i int32, ok bool) {
	if int(c.last) < c.slots.len && c.slot(c.last).ID == id {
		return c.last, id != 0
	}
	if i, ok = c.index[id]; ok {
		c.last = i
	}
	return i, ok
}

// Len is how many leases there are.
func (c *Clocks) Len() int { return len(c.index) }

// LeaseBytes bounds what each of many leases takes: a slot, places in the heap and among the free, and an entry of a map that may be nearly
// half full. Few leases take more each, for all of it grows in steps.
const LeaseBytes = slotBytes + 8 + entryBytes*16/7 + 1

const (
	slotBytes  = int(unsafe.Sizeof(slot{}))
	entryBytes = 17 // eight places of 16 bytes share eight bytes
)

// Bytes is how much memory the leases take, by estimate. What the most leases at a time took is kept.
func (c *Clocks) Bytes() int {
	return c.slots.cap()*slotBytes + (c.heap.cap()+c.free.cap())*4 + cap(c.listed)*8 + places(c.slots.len)*entryBytes
}

// places is how many places a map has that has held so many entries.
func places(entries int) int {
	n := 8
	for n*7/8 < entries {
		n *= 2
	}
	return n
}

// Running is how many of them are not Foreign.
func (c *Clocks) Running() int { return c.running }

// Get gives a lease.
func (c *Clocks) Get(id int64) (Lease, bool) {
	i, ok := c.find(id)
	if !ok {
		return Lease{}, false
	}
	return c.slot(i).Lease, true
}

// Put adds a lease, Foreign at first, or changes TTL and checkpoint of one that is there; its clock goes on. One that was granted at
// another sequence than the one known is another lease, and takes its place.
func (c *Clocks) Put(id int64, granted uint64, ttlS, remainingS int64) {
	i, ok := c.find(id)
	if ok && c.slot(i).Granted != granted {
		c.Remove(id)
		ok = false
	}
	if !ok {
		i = c.take()
		*c.slot(i) = slot{Lease: Lease{ID: id, Granted: granted}, pos: -1}
		c.index[id] = i
	}
	s := c.slot(i)
	s.TTLS, s.RemainingS, s.loaded = ttlS, remainingS, c.round
}

// take gives a free slot.
func (c *Clocks) take() int32 {
	if c.free.len > 0 {
		return c.free.pop()
	}
	c.slots.push(slot{})
	return int32(c.slots.len - 1)
}

// Remove forgets a lease and tells what it was.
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

// Each calls fn for every lease, in no order. fn may start and drop clocks, but neither put nor remove leases.
func (c *Clocks) Each(fn func(Lease)) {
	for i := range int32(c.slots.len) {
		if s := c.slot(i); s.ID != 0 {
			c.last = i
			fn(s.Lease)
		}
	}
}

// BeginLoad begins a round of Put that names every lease; Sweep ends it.
func (c *Clocks) BeginLoad() { c.round = !c.round }

// Sweep forgets the leases that were not put since BeginLoad.
func (c *Clocks) Sweep() {
	for i := range int32(c.slots.len) {
		if s := c.slot(i); s.ID != 0 && s.loaded != c.round {
			c.last = i
			c.Remove(s.ID)
		}
	}
}
