package admin

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/codec"
	"github.com/holdfastdb/holdfast/services/fair"
)

const (
	// unchargedBytesMax is the size of responses that never wait, so that an operator can always see and repair the member.
	unchargedBytesMax = 64 << 10
	// Larger responses may hold 1/budgetShare of the memory budget.
	budgetShare = 4
	// dropCheckInterval is the interval between checks whether gRPC has dropped a response.
	dropCheckInterval = 250 * time.Millisecond
)

// Memory charges the large responses of the admin port to the memory budget until gRPC has written them. The server
// must have its ServerOptions.
type Memory struct {
	Queue       *fair.Queue
	connections atomic.Uint64
}

// NewMemory returns a Memory within budget.
func NewMemory(budget *fair.Budget) *Memory {
	return &Memory{Queue: budget.Queue("admin_responses", budget.Size()/budgetShare)}
}

// ServerOptions makes a server accept encoded responses, and report the end of its connections.
func (m *Memory) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ForceServerCodecV2(codec.New(nil)), grpc.StatsHandler(connectionTracker{m})}
}

// reserve waits for the memory of a response. The memory is returned by release, which may be called more than once, or
// at the end of the connection.
func (m *Memory) reserve(ctx context.Context, bytes int64) (release func(), _ error) {
	conn := ctx.Value(connectionKey{}).(*connection)
	if err := m.Queue.Acquire(ctx, fair.Claim{Client: fair.Client{Connection: conn.id}, Cost: bytes}); err != nil {
		if _, ok := status.FromError(err); !ok {
			err = rpctypes.ErrGRPCRequestTooManyRequests
		}
		return nil, err
	}
	giveBack := sync.OnceFunc(func() { m.Queue.Release(bytes) })
	stop := context.AfterFunc(conn.open, giveBack) //nolint:contextcheck // a response outlives its call
	return func() { stop(); giveBack() }, nil
}

// releasedWhenWritten returns an encoded response that calls release once gRPC no longer holds it.
func releasedWhenWritten(response []byte, release func()) mem.BufferSlice {
	if mem.IsBelowBufferPoolingThreshold(cap(response)) { // gRPC would not report it
		release()
		return mem.BufferSlice{mem.SliceBuffer(response)}
	}
	// gRPC may drop the response of a cancelled call without freeing it. The cleanup only sets a flag, because it
	// runs outside simulated time.
	pool, collected := &releaser{release: release}, new(atomic.Bool)
	runtime.AddCleanup(pool, func(collected *atomic.Bool) { collected.Store(true) }, collected)
	releaseOnceSet(collected, release)
	return mem.BufferSlice{mem.NewBuffer(&response, pool)}
}

// releaseOnceSet calls release soon after the flag is set.
func releaseOnceSet(flag *atomic.Bool, release func()) {
	if flag.Load() {
		release()
	} else {
		time.AfterFunc(dropCheckInterval, func() { releaseOnceSet(flag, release) })
	}
}

// releaser is the mem.BufferPool of one response.
type releaser struct {
	mem.NopBufferPool

	release func()
}

// Put records that gRPC has written or dropped the response.
func (r *releaser) Put(*[]byte) { r.release() }

type connectionKey struct{}

// connection is a client's connection, in the context of its calls.
type connection struct {
	id    uint64
	open  context.Context //nolint:containedctx // it ends with the connection
	close context.CancelFunc
}

// connectionTracker is the stats.Handler that puts a connection into the context of its calls.
type connectionTracker struct{ memory *Memory }

func (t connectionTracker) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	conn := &connection{id: t.memory.connections.Add(1)}
	conn.open, conn.close = context.WithCancel(context.WithoutCancel(ctx))
	return context.WithValue(ctx, connectionKey{}, conn)
}

func (connectionTracker) HandleConn(ctx context.Context, event stats.ConnStats) {
	if _, ended := event.(*stats.ConnEnd); ended {
		ctx.Value(connectionKey{}).(*connection).close()
	}
}

func (connectionTracker) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

func (connectionTracker) HandleRPC(context.Context, stats.RPCStats) {}
