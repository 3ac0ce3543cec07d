package unsent

import (
	"container/list"
	"sync"
	"time"
	"weak"

	"google.golang.org/grpc/mem"
)

const (
	// StepBytes is the size of the steps in which gRPC reports its progress: one HTTP/2 frame. It sends a
	// frame of each response in turn, so with larger steps a client that reads many would seem to have stopped.
	StepBytes = 16 << 10
	// reportedBytesLeast is the least capacity of a buffer that gRPC returns to its pool.
	reportedBytesLeast = 1<<10 + 1
)

// Owner holds the memory of a message. Its methods must not call those of the Message.
type Owner interface {
	// Written reports that the transport no longer needs the parts in [from, to). The calls are in order, and
	// cover each part once. If abandoned is true, it may still read them, so their buffers must not be reused.
	Written(from, to int, abandoned bool)
	// Yield is called repeatedly while the message is overdue, and may be once more after that. It moves the
	// memory with Tracker.Move. It returns the size of a charge that could not move, and whether other clients
	// wait for that memory.
	Yield() (stuckBytes int64, awaited bool)
}

// Message is one response in transit.
type Message struct {
	conn         *Conn
	owner        Owner
	element      *list.Element
	parts, bytes int

	mu      sync.Mutex
	written int       // parts
	seenAt  time.Time // of its first check
	// gRPC may drop the buffers of a cancelled call without freeing them, which shows when the last one is
	// collected as garbage. A weak pointer is expensive, so it replaces last only at the first check.
	last     *step
	weakLast weak.Pointer[step]
}

// step is one buffer of a message, and also the mem.BufferPool to which the transport returns it.
type step struct {
	mem.NopBufferPool
	message *Message
	data    []byte
	// completes is the number of parts that end in this buffer or before it.
	completes int
}

// Put records that the buffer has been written.
func (s *step) Put(*[]byte) {
	s.data = nil
	s.message.advance(s.completes, false)
}

// Send returns the buffers of a message that consists of one or more parts. The transport must free them
// in order.
func (t *Tracker) Send(conn *Conn, parts [][]byte, owner Owner) (mem.BufferSlice, *Message) {
	m := &Message{conn: conn, owner: owner, parts: len(parts)}
	out := make(mem.BufferSlice, 0, len(parts))
	reported := 0 // the value of m.bytes at the end of the last step
	for i, part := range parts {
		for completes := i; completes == i; {
			// The first piece is the short one, because it has the capacity of the whole part.
			piece := part[:(len(part)-1)%StepBytes+1]
			part = part[len(piece):]
			m.bytes += len(piece)
			if len(part) == 0 {
				completes++
			}
			final := completes == len(parts)
			if final && cap(piece) < reportedBytesLeast {
				piece = append(make([]byte, 0, reportedBytesLeast), piece...)
			}
			if final || m.bytes-reported >= StepBytes && cap(piece) >= reportedBytesLeast {
				m.last = &step{message: m, data: piece, completes: completes}
				out = append(out, mem.NewBuffer(&m.last.data, m.last))
				reported = m.bytes
			} else {
				out = append(out, mem.SliceBuffer(piece))
			}
		}
	}
	conn.add(t, m)
	return out, m
}

// Abandon stops waiting for the transport to free the message.
func (m *Message) Abandon() { m.advance(m.parts, true) }

func (m *Message) advance(parts int, abandoned bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.seenAt.IsZero() { // responses that pass at once say nothing about one that is not read
		m.conn.Progress()
	}
	if parts <= m.written {
		return
	}
	m.owner.Written(m.written, parts, abandoned)
	m.written = parts
	if parts == m.parts {
		m.conn.remove(m)
	}
}

// check returns the time since the first check, and whether the transport has dropped the message.
func (m *Message) check(now time.Time) (age time.Duration, dropped bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.seenAt.IsZero() {
		m.seenAt = now
		m.weakLast = weak.Make(m.last)
		m.last = nil
	}
	return now.Sub(m.seenAt), m.weakLast.Value() == nil
}
