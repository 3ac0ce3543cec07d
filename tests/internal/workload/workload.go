package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/internal/history"
)

// OpTimeout is how long a client waits for a response before it records the outcome as unknown.
const OpTimeout = 4 * time.Second

// Workload is the set of clients that share one record.
type Workload struct {
	*history.Record
	// Padding ends every value, so that a cluster has something to compress. Set it before the clients start.
	Padding string
	// KeepsHistory suspends Compact while it is set.
	KeepsHistory atomic.Bool

	begun  time.Time
	seed   uint64
	values atomic.Int64
}

// New starts a record. Each client's random source is derived from the seed and its name.
func New(seed uint64) *Workload {
	return &Workload{Record: &history.Record{}, begun: time.Now(), seed: seed}
}

// Now returns the time since the record started.
func (w *Workload) Now() time.Duration { return time.Since(w.begun) }

// value returns a unique value.
func (w *Workload) value(client string) string {
	return fmt.Sprintf("%s-%d%s", client, w.values.Add(1), w.Padding)
}

func (w *Workload) rand(client string) *rand.Rand {
	stream := uint64(0)
	for _, c := range client {
		stream = stream*131 + uint64(c)
	}
	return rand.New(rand.NewPCG(w.seed, stream))
}

// outcome classifies an operation by its error. Only a rejection, of an invalid request or one that
// the server would not accept, means that it was not done.
func outcome(err error) history.Outcome {
	if err == nil {
		return history.Done
	}
	switch Code(err) {
	case codes.InvalidArgument, codes.OutOfRange, codes.NotFound, codes.FailedPrecondition, codes.ResourceExhausted,
		codes.AlreadyExists, codes.Unimplemented:
		return history.NotDone
	default:
		return history.Unknown
	}
}

// Code returns the gRPC code of an error from an etcd client.
func Code(err error) codes.Code {
	if etcd, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		return etcd.Code()
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return codes.DeadlineExceeded
	case errors.Is(err, context.Canceled):
		return codes.Canceled
	}
	return status.Code(err)
}

// Client is a named client. Conns identifies its connections.
type Client struct {
	*clientv3.Client
	Name  string
	Conns *Connections // nil if connections are not tracked
}

// Connections counts a client's connections. It is a handler for grpc.WithStatsHandler.
type Connections struct{ made, open atomic.Int64 }

// TagRPC does nothing.
func (c *Connections) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

// HandleRPC does nothing.
func (c *Connections) HandleRPC(context.Context, stats.RPCStats) {}

// TagConn does nothing.
func (c *Connections) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn counts opened and closed connections.
func (c *Connections) HandleConn(_ context.Context, s stats.ConnStats) {
	switch s.(type) {
	case *stats.ConnBegin:
		c.made.Add(1)
		c.open.Add(1)
	case *stats.ConnEnd:
		c.open.Add(-1)
	}
}

// current returns the number of the only open connection, or 0 if there is not exactly one.
func (c *Connections) current() int64 {
	if c == nil || c.open.Load() != 1 {
		return 0
	}
	return c.made.Load()
}
