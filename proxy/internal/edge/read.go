package edge

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/fetch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/network/codec"
)

// read serves a Range or a read-only Txn. conn may be nil.
func (e *Edge) read(ctx context.Context, x *Request, conn *connection) error {
	if revision := e.catchUpTo(&x.call, conn); revision > 0 {
		return e.readAtLeast(ctx, &x.call, revision, func(ctx context.Context, _ func() bool) error {
			return e.fetch(ctx, x, conn)
		})
	}
	return e.fetch(ctx, x, conn)
}

// fetch makes a read alone, or together with equal ones.
func (e *Edge) fetch(ctx context.Context, x *Request, conn *connection) error {
	call := &x.call
	if call.Large || call.Method == consensusv1.Method_METHOD_TXN {
		call.Client = e.clientOf(ctx, call.Credentials) // a node queues a long read by its client
	}
	if call.Method == consensusv1.Method_METHOD_RANGE {
		hash, duplicate := e.config.Fetcher.Begin(call.Request)
		defer e.config.Fetcher.End(hash)
		if duplicate {
			if err := e.readShared(ctx, x, conn); !errors.Is(err, rpctypes.ErrGRPCUserEmpty) { // else auth may have just been enabled
				return err
			}
		}
	}
	reply, err := e.config.Fetcher.Alone(ctx, call)
	if err == nil {
		x.respond(ctx, reply, conn, e.config.Buffers)
		reply.Release()
	}
	return err
}

// readShared makes the read with credentials that have no more rights than the call's, and that other clients are
// likely to have too.
func (e *Edge) readShared(ctx context.Context, x *Request, conn *connection) (err error) {
	call := x.call
	switch hasToken := len(call.Credentials.GetToken()) > 0; {
	case hasToken && call.Large && call.Class != routing.Serializable:
		// Each login has its own token. Exchanging it for the user's session takes a small linearizable read.
		if call.Credentials, err = e.config.Rights.Permit(ctx, &call); status.Code(err) == codes.Unavailable {
			return err // the read itself reports a refusal, after it has validated the request
		}
	case !hasToken && !e.config.Rights.Enabled():
		call.Credentials = nil
	}
	return e.config.Fetcher.Shared(ctx, call, func(reply fetch.Reply) { x.respond(ctx, reply, conn, nil) })
}

// respond makes the reply the call's response. conn may be nil. pool receives its data once that is sent, so it must
// be nil if other calls use the reply too.
func (x *Request) respond(ctx context.Context, reply fetch.Reply, conn *connection, pool *codec.Pool) {
	if conn != nil {
		conn.saw(reply.Revision)
	}
	x.reply, x.Frame = reply, wire.Frame{Data: reply.Data, Buffers: pool}
	if reply.Charged != nil {
		unsent.Uncompressed(ctx)
		x.Frame = wire.Frame{Pooled: reply.Charged.Send(ReaderOf(ctx))}
	}
}
