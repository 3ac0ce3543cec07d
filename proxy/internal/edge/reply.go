package edge

import (
	"cmp"
	"context"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/read/budget"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/buffers"
)

// reply is the encoded response to a unary call, in data or in large.
type reply struct {
	revision int64
	data     []byte
	large    *budget.Response
}

// release must follow the last use of the reply.
func (r reply) release() {
	if r.large != nil {
		r.large.Release()
	}
}

// ask returns the whole response to a call.
func (e *Edge) ask(ctx context.Context, call *calls.Call, do answering) (reply, error) {
	answer, err := do(ctx, call)
	if err != nil {
		return reply{}, err
	}
	if bytes := answer.GetWithheldBytes(); bytes > 0 {
		call.MinRevision = max(call.MinRevision, answer.GetRevision())
		return e.readLarge(ctx, call, bytes)
	}
	response := answer.GetResponse()
	if term := wire.ResponseTerm(response); term != 0 {
		if highest := e.config.Topology.RaiseTerm(term); highest > term { // from a member that lags
			response = wire.WithTerm(response, highest)
		}
	}
	return reply{revision: answer.GetRevision(), data: response}, nil
}

// respond makes r the call's response. conn may be nil. pool receives r.data once it is sent, so it must be nil
// if other calls use the reply too.
func (x *Request) respond(r reply, conn *connection, pool *buffers.Pool) {
	if conn != nil {
		conn.saw(r.revision)
	}
	x.revision, x.Frame = r.revision, wire.Frame{Data: r.data, Buffers: pool}
	if r.large != nil {
		x.Pooled = r.large.Send(cmp.Or(conn, &connection{}))
	}
}
