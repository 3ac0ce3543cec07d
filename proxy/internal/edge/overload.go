package edge

import (
	"context"
	"hash/fnv"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

const (
	// WriteCapacity is the cost of the writes that a proxy has in flight. A write costs its size plus writeCost, so the
	// capacity is about 1,800 small writes. It is low because the log is first come, first served: a write waits for all that
	// are already in flight.
	WriteCapacity = 4 << 20
	writeCost     = 2 << 10
)

// clientOf identifies the client of a call in fair queues: by its user or certificate, and by its connection.
func (e *Edge) clientOf(ctx context.Context, credentials *consensusv1.Credentials) memory.Client {
	hash := func(text string) uint64 {
		h := fnv.New64a()
		_, _ = h.Write([]byte(text)) // never fails
		return h.Sum64()
	}
	identity, address := originOf(ctx, e.config.Forwarders)
	if user := e.config.Rights.KnownUser(ctx, credentials); user != "" {
		identity = user
	}
	if identity == "" {
		identity = address
	}
	return memory.Client{Identity: hash(identity), Connection: hash(address)}
}

// ClientOf returns the client of a call in fair queues.
func (e *Edge) ClientOf(ctx context.Context) memory.Client {
	return e.clientOf(ctx, credentialsOf(ctx, connectionOf(ctx)))
}

// write sends a write when it is its client's turn. One that the leader has no capacity for has had no
// effect, and is repeated for half of the time that the client has left.
func (e *Edge) write(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	writes := e.config.Writes
	cost := min(int64(len(call.Request)+writeCost), writes.Capacity()/2)
	if !writes.TryAcquire(cost) {
		if err := e.awaitWrite(ctx, call, cost); err != nil {
			return nil, err
		}
	}
	defer writes.Release(cost)
	for retryUntil := time.Now().Add(calls.HalfDeadline(ctx)); ; {
		answer, err := e.config.Calls.Do(ctx, call)
		if err == nil || status.Convert(err).Message() != rpctypes.ErrTooManyRequests.Error() ||
			!time.Now().Before(retryUntil) || clock.Pause(ctx, e.config.Topology.Timing().Of(timing.T/10)) != nil {
			return answer, err
		}
		call.Began = time.Time{}
	}
}

// awaitWrite waits in the queue of writes, for at most half of the client's deadline. Without a leader the
// queue does not advance, so the request timeout applies too. It returns memory.ErrRefused at once if the
// waiting writes hold too much memory.
func (e *Edge) awaitWrite(ctx context.Context, call *calls.Call, cost int64) error {
	claim := memory.Claim{
		Client: e.clientOf(ctx, call.Credentials), Cost: cost, HeldBytes: len(call.Request),
		Timeout: calls.HalfDeadline(ctx),
	}
	if !e.config.Topology.Table().HasLeader() {
		call.Began = time.Now()
		claim.Timeout = e.config.Calls.AdmissionTimeout(ctx)
	}
	return stage.Acquire(ctx, e.config.Writes, claim)
}
