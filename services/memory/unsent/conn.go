package unsent

import (
	"container/list"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A client has stopped once it has paused for as long as it had been reading, and for as long as its last
// response takes at slowestBytesPerS, within these bounds. Slow clients read in bursts, a lossy link
// pauses for its retransmissions, and a client may be busy with what it has read.
const (
	PauseLeast       = 5 * time.Second
	PauseMost        = 30 * time.Second
	slowestBytesPerS = 256 << 10
)

// Conn is a client's gRPC connection or HTTP request. It is safe for concurrent use. The zero value is a
// client that cannot be disconnected.
type Conn struct {
	// Socket may be nil. Its send buffer holds megabytes, so on a thin link only the kernel sees for
	// minutes that the client reads.
	Socket net.Conn
	// HangUp makes the transport drop its responses. It may be nil.
	HangUp func() error

	closed, progressed atomic.Bool

	mu       sync.Mutex
	messages list.List // of *Message
	checking bool      // a check is scheduled or running
	// lastBytes is the size of the last message that was written.
	lastBytes int
	// readingSince is the first of the consecutive checks that have found messages, or zero. progressAt is
	// the last of them that found progress, and drained the highest result of the function of that name.
	readingSince, progressAt time.Time
	drained                  int64
}

// Ended records that the connection has ended. Its transport may then never free the responses.
func (c *Conn) Ended() { c.closed.Store(true) }

// Progress records that the client has read on. It is for a transport that frees a response as a whole.
func (c *Conn) Progress() { c.progressed.Store(true) }

func (c *Conn) add(t *Tracker, m *Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m.element = c.messages.PushBack(m)
	if !c.checking {
		c.checking = true
		time.AfterFunc(CheckInterval, func() { c.check(t) })
	}
}

func (c *Conn) remove(m *Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.messages.Remove(m.element)
	c.lastBytes = m.bytes
}

// check applies the rule for slow readers, and repeats until no message is in transit.
func (c *Conn) check(t *Tracker) {
	now := time.Now()
	messages, stopped := c.observe(now)
	if len(messages) == 0 {
		return
	}
	inTheWay := false
	for _, m := range messages {
		age, dropped := m.check(now)
		if dropped || c.closed.Load() {
			m.Abandon()
		} else if age >= OverdueAfter && t.inTheWay(m.owner, now) {
			inTheWay = true
		}
	}
	if inTheWay && stopped && c.HangUp != nil {
		c.evict(t, messages)
	}
	time.AfterFunc(CheckInterval, func() { c.check(t) })
}

func (c *Conn) evict(t *Tracker, messages []*Message) {
	c.Ended()
	if t.Evicted != nil {
		t.Evicted.Inc()
	}
	_ = c.HangUp() // fails only if the connection is closed
	for _, m := range messages {
		m.Abandon()
	}
}

// observe returns the messages in transit, and whether the client has stopped reading. If there are no
// messages, the checks must end.
func (c *Conn) observe(now time.Time) (messages []*Message, stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for e := c.messages.Front(); e != nil; e = e.Next() {
		messages = append(messages, e.Value.(*Message))
	}
	if len(messages) == 0 {
		c.checking = false
		c.readingSince = time.Time{}
		return nil, false
	}
	if c.readingSince.IsZero() {
		c.readingSince = now
		c.progressAt = now
	}
	acknowledged := drained(c.Socket)
	if c.progressed.Swap(false) || acknowledged > c.drained {
		c.drained = max(acknowledged, c.drained)
		c.progressAt = now
	}
	busy := time.Duration(c.lastBytes) * time.Second / slowestBytesPerS
	pause := min(max(c.progressAt.Sub(c.readingSince), busy, PauseLeast), PauseMost)
	return messages, now.Sub(c.progressAt) >= pause
}
