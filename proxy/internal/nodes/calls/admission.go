package calls

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

const (
	// waitingBytesMax limits the writes that wait in all admission queues of a client, scaled to the memory budget.
	waitingBytesMax = 256 << 20
	// capacityPoll is the interval at which the head of a queue checks for capacity. The writes behind it follow at once.
	capacityPoll = 5 * time.Millisecond
)

// admissionQueue orders the writes that wait for capacity at one node. Without it, clients that retry at once would starve those that
// have waited longest. The goroutine that holds the head token polls for capacity; the runtime queues the others in arrival order.
type admissionQueue struct {
	head chan struct{}
	// refused is set while the node itself rejects writes for lack of capacity. It does so only after it has received a whole write,
	// so only the head sends one, and keeps the token until it has the answer.
	refused atomic.Bool
}

func newAdmissionQueue() *admissionQueue { return &admissionQueue{head: make(chan struct{}, 1)} }

// free reports whether a write can skip the queue.
func (q *admissionQueue) free() bool { return len(q.head) == 0 && !q.refused.Load() }

// admission is the state of one call in the admission queues.
type admission struct {
	// heads is the queue whose head token the call holds, if any.
	heads *admissionQueue
	// full is set if the last attempt found no capacity.
	full bool
	// overflowed is set if the queues were at waitingBytesMax too.
	overflowed bool
}

// acquire waits for the head token of a queue. It returns false if the context ends or timeout fires first.
func (ad *admission) acquire(ctx context.Context, queue *admissionQueue, timeout <-chan time.Time) bool {
	if ad.heads == nil {
		select {
		case queue.head <- struct{}{}:
			ad.heads = queue
		case <-timeout:
		case <-ctx.Done():
		}
	}
	return ad.heads != nil
}

// release gives up the head token, if the call holds one.
func (ad *admission) release() {
	if ad.heads != nil {
		<-ad.heads.head
		ad.heads = nil
	}
}

// answered records in the node's queue whether the node had capacity for the call.
func (ad *admission) answered(node node, outcome routing.Outcome) {
	if outcome == routing.Full {
		node.queue().refused.Store(true)
	} else if ad.heads != nil {
		ad.heads.refused.Store(false)
	}
}

// attempted records the outcome of an attempt. The call stays at the head of its queue only if it found no
// capacity.
func (ad *admission) attempted(outcome routing.Outcome) {
	if ad.full = outcome == routing.Full; !ad.full {
		ad.release()
	}
}

// AdmissionTimeout returns how long a write that begins now may wait for capacity: half of its timeout. A busy node
// needs the other half, and would work in vain on writes that were admitted at the last moment.
func (c *Client) AdmissionTimeout(ctx context.Context) time.Duration {
	return c.admissionTimeout(ctx, time.Now())
}

// HalfDeadline returns half of the time until the deadline of ctx, or 0 if it has none.
func HalfDeadline(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline) / 2
	}
	return 0
}

func (c *Client) admissionTimeout(ctx context.Context, began time.Time) time.Duration {
	left := c.timeout()
	if d, ok := ctx.Deadline(); ok {
		left = min(left, d.Sub(began))
	}
	return left / 2
}

// admissionDeadline returns when a write stops waiting for capacity.
func (a *attempts) admissionDeadline() time.Time {
	return a.began.Add(a.client.admissionTimeout(a.ctx, a.began))
}

// notAdmitted reports whether a write that found no capacity must give up.
func (a *attempts) notAdmitted() bool {
	return a.admission.full && a.call.Class == routing.Write && (a.admission.overflowed || !time.Now().Before(a.admissionDeadline()))
}

// send passes the call to a node. A write that finds no capacity queues for it; a read does not, because another node can answer it.
// Small writes skip the queue, as they skip the limit on bytes in flight.
func (a *attempts) send(node node, transport transport, endpoint string, w *flight) (id uint64, err error) {
	bytes, queue := a.call.size(), node.queue()
	if a.admission.heads != queue {
		a.admission.release()
	}
	if a.call.Class != routing.Write || bytes <= a.client.config.Limits.SmallBytes || queue.free() {
		id, err = transport.Go(a.message(), bytes, w)
		if a.call.Class != routing.Write || !errors.Is(err, batch.ErrFull) {
			return id, err
		}
	}
	id, err = a.sendQueued(queue, transport, endpoint, bytes, w)
	if _, local := transport.(*own); local { // a stream reports this itself
		w.Departed(stage.Now())
	}
	return id, err
}

// sendQueued waits in a queue until the write is sent. It returns batch.ErrFull at the admission deadline, and batch.ErrNotSent if
// the node stops leading.
func (a *attempts) sendQueued(queue *admissionQueue, transport transport, endpoint string, bytes int, w batch.Waiter[*consensusv1.Answer]) (uint64, error) {
	ad := &a.admission
	waiting := a.client.waiting.Add(int64(bytes))
	defer a.client.waiting.Add(-int64(bytes))
	if ad.overflowed = ad.heads == nil && waiting > int64(a.client.config.Memory.Scale(waitingBytesMax)); ad.overflowed {
		return 0, batch.ErrFull
	}
	timeout := time.NewTimer(time.Until(a.admissionDeadline()))
	defer timeout.Stop()
	if !ad.acquire(a.ctx, queue, timeout.C) {
		return 0, batch.ErrFull
	}
	ticker := time.NewTicker(capacityPoll)
	defer ticker.Stop()
	for a.client.config.Topology.Table().Serves(a.call.Class, a.call.Work, routing.Candidate{Endpoint: endpoint}) {
		if id, err := transport.Go(a.message(), bytes, w); !errors.Is(err, batch.ErrFull) {
			if a.call.NoServerTimeout || !queue.refused.Load() { // the answer to a call without a server timeout may take any time
				ad.release()
			}
			return id, err
		}
		select {
		case <-ticker.C:
		case <-timeout.C:
			return 0, batch.ErrFull
		case <-a.ctx.Done():
			return 0, batch.ErrFull
		}
	}
	return 0, batch.ErrNotSent
}
