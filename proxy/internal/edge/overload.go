package edge

import (
	"context"
	"hash/fnv"
	"time"

	"github.com/holdfastdb/holdfast/internal/stage"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/read"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/fanout"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/fair"
)

const (
	// WriteCapacity is the cost of the writes that a proxy has in flight. A write costs its size plus writeCost, so the
	// capacity is about 1,800 small writes. It is low because the log is first come, first served: a write waits for all that
	// are already in flight.
	WriteCapacity = 4 << 20
	writeCost     = 2 << 10
)

// clientOf identifies the client of a call in fair queues: by its user or certificate, and by its connection.
func (e *Edge) clientOf(ctx context.Context, credentials *consensusv1.Credentials) fair.Client {
	hash := func(text string) uint64 {
		h := fnv.New64a()
		_, _ = h.Write([]byte(text)) // never fails
		return h.Sum64()
	}
	identity, address := e.originOf(ctx)
	if user := e.config.Rights.KnownUser(ctx, credentials); user != "" {
		identity = user
	}
	if identity == "" {
		identity = address
	}
	return fair.Client{Identity: hash(identity), Connection: hash(address)}
}

// ClientOf returns the client of a call in fair queues.
func (e *Edge) ClientOf(ctx context.Context) fair.Client {
	return e.clientOf(ctx, credentialsOf(ctx, connectionOf(ctx)))
}

// WatchOrigin returns the client of a watch stream and its connection, which may be nil.
func (e *Edge) WatchOrigin(ctx context.Context) (fair.Client, fanout.Connection) {
	if conn := connectionOf(ctx); conn != nil {
		return e.ClientOf(ctx), conn
	}
	return e.ClientOf(ctx), nil
}

// reservingCopies makes a caller that copies a charged response wait for the memory of its copies; see read.Copies. A
// read drops its response meanwhile, and is then repeated.
func reservingCopies(serve serving) serving {
	return func(ctx context.Context, x *Request, conn *connection) error {
		if err := serve(ctx, x, conn); err != nil || x.reply.Charged == nil {
			return err
		}
		copies, dropped := read.CopiesOf(ctx), false
		if copies == nil {
			return nil
		}
		drop := func() {
			x.Pooled.Free()
			x.Frame, x.reply, dropped = wire.Frame{}, read.Reply{}, true
		}
		beforeWait := drop
		if x.call.Class == routing.Write {
			beforeWait = x.reply.Charged.Vacate
		}
		switch err := copies.Reserve(ctx, x.Size(), beforeWait); {
		case err != nil:
			drop()
			return err
		case dropped:
			return serve(ctx, x, conn)
		}
		return nil
	}
}

// write sends a write when it is its client's turn. It waits for at most half of its timeout, and leaves the rest to the node.
func (e *Edge) write(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	writes := e.config.Writes
	cost := min(int64(len(call.Request)+writeCost), writes.Capacity()/2)
	if !writes.TryAcquire(cost) {
		call.Began = time.Now()
		claim := fair.Claim{
			Client: e.clientOf(ctx, call.Credentials), Cost: cost, HeldBytes: len(call.Request), Timeout: e.config.Calls.AdmissionTimeout(ctx),
		}
		if err := stage.Acquire(ctx, writes, claim); err != nil {
			return nil, err
		}
	}
	defer writes.Release(cost)
	return e.config.Calls.Do(ctx, call)
}
