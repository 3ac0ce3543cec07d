package export

import (
	"context"
	"sync"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/await"
)

const (
	// segmentBytes is the amount of changes that is stored without waiting for the flush interval.
	segmentBytes = 4 << 20
	// pendingBytesMax limits the changes that wait for the bucket. Beyond it the follower waits, and the
	// source's history is the buffer.
	pendingBytesMax = 16 << 20
	// overheadBytes estimates the memory of a record or an event, without keys and values.
	overheadBytes = 160
)

// changes are the records for one segment.
type changes struct {
	records []follow.Record
	bytes   int
	// progress is the last progress record. With records stored, the backup has every revision committed
	// before progress.Time.
	progress follow.Record
}

// pending passes records from the follower to the log.
type pending struct {
	// full signals that there are enough records for a segment, and taken that take has removed them. Each
	// buffers one signal.
	full, taken chan struct{}

	mu sync.Mutex
	changes
}

func newPending() *pending {
	return &pending{full: make(chan struct{}, 1), taken: make(chan struct{}, 1)}
}

// add appends a record, and then waits while too many are pending.
func (p *pending) add(ctx context.Context, r follow.Record) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.Kind == follow.KindProgress {
		p.progress = r
		return nil
	}
	p.records, p.bytes = append(p.records, r), p.bytes+sizeOf(r)
	if p.bytes >= segmentBytes {
		await.Notify(p.full)
	}
	for p.bytes >= pendingBytesMax && !r.Revokes && ctx.Err() == nil {
		p.mu.Unlock()
		select {
		case <-p.taken:
		case <-ctx.Done():
		}
		p.mu.Lock()
	}
	return ctx.Err()
}

// take removes the pending records. If the last one is a revision that deleted a revoked lease's keys, it
// stays until the record of that revocation arrives, so that both go into one segment.
func (p *pending) take() changes {
	p.mu.Lock()
	defer p.mu.Unlock()
	taken := p.changes
	p.records, p.bytes = nil, 0
	if last := len(taken.records) - 1; last >= 0 && taken.records[last].Revokes {
		p.records, taken.records = []follow.Record{taken.records[last]}, taken.records[:last]
	}
	await.Notify(p.taken)
	return taken
}

func sizeOf(r follow.Record) int {
	size := overheadBytes
	for _, event := range r.Events {
		size += overheadBytes + len(event.GetKv().GetKey()) + len(event.GetKv().GetValue())
	}
	if r.Auth != nil {
		size += overheadBytes * (len(r.Auth.Users) + len(r.Auth.Roles))
	}
	return size
}
