// Package unsent follows responses until their clients have read them, and applies the rule for slow
// readers. It serves reads, watches, the JSON API and the admin port alike.
//
// A response is in transit from when it is passed to its transport until that has written it. The
// transport cannot give it back, so its memory stays charged for that long. The rule is:
//
//  1. After OverdueAfter in transit, a response is overdue. Its charge moves to a queue in which no call
//     waits, if that has room, and so frees its place for other clients.
//  2. While other clients wait for an overdue response that could not move, the connections that have
//     overdue responses and have stopped reading are closed.
//
// A client that reads, however slowly, is never closed.
package unsent

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"

	"github.com/holdfastdb/holdfast/services/memory"
)

const (
	// CheckInterval is the interval between checks of a connection that has responses in transit.
	CheckInterval = 250 * time.Millisecond
	// OverdueAfter is the time from a response's first check until it is overdue.
	OverdueAfter = time.Second
)

// Tracker is what the connections of one server share. It is safe for concurrent use.
type Tracker struct {
	// Overdue holds the overdue responses. If it is nil, they keep their places.
	Overdue *memory.Queue
	// MovedBytesMax is the largest charge that may move to Overdue.
	MovedBytesMax int64
	// Evicted counts the connections that were closed. It may be nil.
	Evicted prometheus.Counter

	// blockedAt is when a client last waited because Overdue was full.
	blockedAt atomic.Pointer[time.Time]
}

// Move moves a charge from its queue to Overdue if that has room, and reports whether it is there.
func (t *Tracker) Move(from *memory.Queue, bytes int64) bool {
	if from == t.Overdue {
		return true
	}
	if bytes > t.MovedBytesMax || !t.Overdue.TryAcquire(bytes) {
		return false
	}
	from.Release(bytes)
	return true
}

// inTheWay makes the owner of an overdue response yield, and reports whether dropping the response would
// help a client that waits.
func (t *Tracker) inTheWay(owner Owner, now time.Time) bool {
	stuckBytes, awaited := owner.Yield()
	if awaited && stuckBytes <= t.MovedBytesMax { // no other connection can make room for a larger one
		t.blockedAt.Store(&now)
	}
	at := t.blockedAt.Load()
	return awaited || at != nil && now.Sub(*at) <= 2*CheckInterval
}

// Uncompressed makes gRPC send the responses of a call without compression, which every client accepts.
// gRPC would free a response once it had compressed it, and not report when it has written the copy. It
// must be called before the first response.
func Uncompressed(ctx context.Context) {
	_ = grpc.SetSendCompressor(ctx, encoding.Identity) // fails only if the call has ended or is in-process
}
