package propose

import (
	"context"
	"errors"
	"time"

	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/invariants"
)

const (
	// PackBytesMax limits the size of an entry, so that none delays replication or apply for long.
	PackBytesMax = 256 << 10
	// QueueBytesMax is the default limit of the queued ordinary writes. Further ones fail with "too many requests".
	QueueBytesMax = 64 << 20
	// UrgentBytesMax limits the queued urgent writes separately, so that puts cannot crowd out a
	// revoke.
	UrgentBytesMax = 4 << 20
	// UrgentRunMax limits the consecutive entries with only urgent writes while an ordinary one
	// waits. Ordinary writes get at least every fourth entry.
	UrgentRunMax = 3
)

// urgent reports whether a command bypasses ordinary writes. Lease commands are small, and delaying an
// expiry, a lease's move to a new owner, or a keepalive that must first clear its lease's checkpoint costs
// more than delaying a put.
func urgent(c *journalv1.Command) bool {
	switch c.GetCommand().(type) {
	case *journalv1.Command_LeaseGrant, *journalv1.Command_LeaseRevoke, *journalv1.Command_LeaseExpire,
		*journalv1.Command_LeaseCheckpoint, *journalv1.Command_ViewChange:
		return true
	}
	return false
}

// queued is a write that waits for its entry.
type queued struct {
	Write
	size int
	at   time.Duration
}

// alone reports whether the write needs its own entry.
func (q *queued) alone() bool { return q.Exclusive || q.Term != 0 }

// unwanted reports whether the write should be dropped. A cancelled write always is. One whose Wanted
// deadline has passed, which precedes its request timeout, is dropped only if the queue is long (many is
// set): a short queue, as after a brief disk stall, drains quickly.
func (q *queued) unwanted(many bool) bool {
	return q.Wanted != nil && q.Wanted.Err() != nil && (many || errors.Is(q.Wanted.Err(), context.Canceled))
}

// queue holds writes of one kind in arrival order.
type queue struct {
	writes []queued
	bytes  int
}

func (q *queue) push(w queued) {
	q.writes = append(q.writes, w)
	q.bytes += w.size
}

// fits returns the number and size of the writes at the front that fit in one entry of limit bytes.
// A write that is too large or needs its own entry is taken only if it is first. The count also
// stops at an unwanted write, which is dropped once it is first.
func (q *queue) fits(limit int) (n, bytes int) {
	for i := range q.writes {
		w := &q.writes[i]
		if i > 0 && (w.alone() || w.unwanted(q.many()) || bytes+w.size > limit) {
			break
		}
		n, bytes = i+1, bytes+w.size
		if w.alone() {
			break
		}
	}
	return n, bytes
}

// many reports whether the queue holds more than InFlightBytesMax.
func (q *queue) many() bool { return q.bytes > InFlightBytesMax }

// take moves the first n writes to the end of into.
func (q *queue) take(into []queued, n int) []queued {
	for i := range q.writes[:n] {
		q.bytes -= q.writes[i].size
	}
	into = append(into, q.writes[:n]...)
	clear(q.writes[:n])
	q.writes = q.writes[n:]
	invariants.Check(q.bytes >= 0 && (len(q.writes) > 0 || q.bytes == 0), "the size of a queue of writes is wrong")
	return into
}

// older counts the writes at the front that arrived before the given time.
func (q *queue) older(than time.Duration) int {
	n := 0
	for n < len(q.writes) && q.writes[n].at < than {
		n++
	}
	return n
}

// backlog holds the writes that wait to be packed.
type backlog struct {
	urgent, ordinary queue
	run              int // consecutive urgent-only entries while an ordinary write waited
}

func (b *backlog) of(c *journalv1.Command, ordinaryBytesMax int) (q *queue, bytesMax int) {
	if urgent(c) {
		return &b.urgent, UrgentBytesMax
	}
	return &b.ordinary, ordinaryBytesMax
}

// next returns the number of urgent and ordinary writes for the next entry, and their size. Urgent writes
// come first and leave half of the entry to ordinary ones. If held is set, it counts only urgent writes.
func (b *backlog) next(held bool) (urgents, ordinaries, bytes int) {
	if held || len(b.ordinary.writes) == 0 {
		urgents, bytes = b.urgent.fits(PackBytesMax)
		return urgents, 0, bytes
	}
	if b.run < UrgentRunMax {
		urgents, bytes = b.urgent.fits(PackBytesMax / 2)
	}
	if urgents > 0 && (b.urgent.writes[0].alone() || b.ordinary.writes[0].alone()) {
		return urgents, 0, bytes
	}
	n, more := b.ordinary.fits(PackBytesMax - bytes)
	if urgents > 0 && bytes+more > PackBytesMax { // the first ordinary write does not fit
		return urgents, 0, bytes
	}
	return urgents, n, bytes + more
}

// takeNext appends the writes that next counted to into, urgent ones first.
func (b *backlog) takeNext(into []queued, urgents, ordinaries int) []queued {
	if ordinaries == 0 && len(b.ordinary.writes) > 0 {
		b.run++
	} else {
		b.run = 0
	}
	return b.take(into, urgents, ordinaries)
}

func (b *backlog) take(into []queued, urgents, ordinaries int) []queued {
	return b.ordinary.take(b.urgent.take(into, urgents), ordinaries)
}

func (b *backlog) len() int { return len(b.urgent.writes) + len(b.ordinary.writes) }

// takeOlder removes all writes that arrived before the given time.
func (b *backlog) takeOlder(than time.Duration) []queued {
	return b.take(nil, b.urgent.older(than), b.ordinary.older(than))
}

// takeUnwanted removes the unwanted writes from the front of the ordinary queue.
func (b *backlog) takeUnwanted() []queued {
	n, many := 0, b.ordinary.many()
	for n < len(b.ordinary.writes) && b.ordinary.writes[n].unwanted(many) {
		n++
	}
	return b.take(nil, 0, n)
}

func (b *backlog) takeAll() []queued {
	return b.take(nil, len(b.urgent.writes), len(b.ordinary.writes))
}
