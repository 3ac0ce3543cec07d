package transport

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/services/base/await"
)

// sendQueue is the bounded send queue of one stream. It is closed while the member is disconnected.
type sendQueue struct {
	countMax, bytesMax int
	wake               chan struct{} // signals that the state may have changed

	mu    sync.Mutex
	open  bool
	msgs  []*raftpb.Message
	bytes int
}

func newSendQueue(countMax, bytesMax int) *sendQueue {
	return &sendQueue{countMax: countMax, bytesMax: bytesMax, wake: make(chan struct{}, 1)}
}

// messageBytes estimates the size of a message in memory and on the wire.
func messageBytes(m *raftpb.Message) int {
	n := messageOverhead + len(m.GetContext())
	for _, e := range m.GetEntries() {
		n += messageOverhead + len(e.GetData())
	}
	return n
}

// charge returns how much a message of the given size counts toward the limit. One that is larger than
// the queue must leave room for the messages around it, or Raft would send it again.
func (l *sendQueue) charge(size int) int { return min(size, l.bytesMax/2) }

// push queues a message and reports whether it was accepted.
func (l *sendQueue) push(m *raftpb.Message) bool {
	size := l.charge(messageBytes(m))
	l.mu.Lock()
	full := len(l.msgs) >= l.countMax || l.bytes+size > l.bytesMax
	if !l.open || full {
		l.mu.Unlock()
		return false
	}
	l.msgs = append(l.msgs, m)
	l.bytes += size
	l.mu.Unlock()
	l.signal()
	return true
}

// take dequeues one batch of messages and appends them to batch.
func (l *sendQueue) take(batch []*raftpb.Message) []*raftpb.Message {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken, size := 0, 0
	for taken < len(l.msgs) {
		s := messageBytes(l.msgs[taken])
		if taken > 0 && size+s > batchBytesMax {
			break
		}
		size += s
		l.bytes -= l.charge(s)
		taken++
	}
	batch = append(batch, l.msgs[:taken]...)
	rest := copy(l.msgs, l.msgs[taken:])
	clear(l.msgs[rest:])
	l.msgs = l.msgs[:rest]
	return batch
}

// reset empties the queue and opens or closes it.
func (l *sendQueue) reset(open bool) {
	l.mu.Lock()
	l.open, l.msgs, l.bytes = open, nil, 0
	l.mu.Unlock()
	l.signal()
}

func (l *sendQueue) signal() { await.Notify(l.wake) }
