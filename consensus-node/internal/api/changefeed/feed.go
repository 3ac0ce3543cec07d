// Package changefeed serves changes to watch-hubs and lease-services: the live feed, past revisions
// and the values that changes replaced.
package changefeed

import (
	"runtime"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// feedBytesMax limits one message of a direct stream. A larger revision is fetched through History.
const feedBytesMax = 1 << 20

// Source implements the Feed, History and PreviousValues calls of the Consensus service.
type Source struct {
	backend   *backend.Backend
	ring      *outbox.Ring
	publisher outbox.Origin
	throttle  throttle
}

// New returns a Source that serves recent changes from the in-memory buffer ring. Its messages name publisher
// as their sender.
func New(b *backend.Backend, ring *outbox.Ring, publisher outbox.Origin) *Source {
	head := func() int64 { return ring.State().Head }
	return &Source{backend: b, ring: ring, publisher: publisher, throttle: newThrottle(head, runtime.GOMAXPROCS(0))}
}

// Feed streams the changes that this node applies from now on. Lease changes start earlier if the request
// sets AfterLeaseSequence.
func (s *Source) Feed(request *consensusv1.FeedRequest, stream consensusv1.Consensus_FeedServer) error {
	cursor := s.ring.Cursor(s.publisher, feedBytesMax)
	if request.AfterLeaseSequence != nil {
		cursor.LeasesAfter(request.GetAfterLeaseSequence())
	}
	send := stream.Send
	if request.GetLeasesOnly() {
		var leases outbox.Leases
		send = func(m *feedv1.Message) error {
			if m = leases.Of(m, time.Now()); m == nil {
				return nil
			}
			return stream.Send(m)
		}
	}
	return backend.EndOfStream(outbox.Stream(stream.Context(), cursor, send))
}
