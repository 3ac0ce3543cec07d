package calls

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Ask sends a call once to the node at an endpoint, without failover, and waits for the response
// until ctx is done. It is for operations on one member's database, which may take minutes. The
// error is a gRPC status.
func (c *Client) Ask(ctx context.Context, endpoint string, call *Call) (*consensusv1.Answer, error) {
	defer stage.Begin(ctx, stage.Stage{Name: stage.Attempt, Member: c.config.Topology.Table().Node(endpoint).ID})()
	transport, err := c.node(endpoint).transport(call.Large)
	if err != nil && clock.Pause(ctx, batch.ReopenAfter) == nil { // the error may be that of an earlier call
		transport, err = c.node(endpoint).transport(call.Large)
	}
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "holdfast: member at %s cannot be reached", endpoint)
	}
	done := make(chan *flight, 1)
	id, err := transport.Go(&consensusv1.Call{
		Method: call.Method, Request: call.Request, SpanContext: call.SpanContext, RequireLeader: call.RequireLeader, IfNeeded: call.IfNeeded,
		Credentials: call.Credentials, MinAuthVersion: uint64(c.config.Topology.Table().AuthVersion),
	}, call.size(), &flight{done: done})
	switch {
	case errors.Is(err, batch.ErrFull):
		return nil, memory.ErrRefused
	case err != nil:
		return nil, status.Errorf(codes.Unavailable, "holdfast: member at %s cannot be reached", endpoint)
	}
	select {
	case r := <-done:
		switch {
		case r.err != nil:
			return nil, status.Errorf(codes.Unavailable, "holdfast: the connection to the member at %s was lost; the request may or may not have completed", endpoint)
		case r.answer.GetCode() != 0:
			return nil, status.Error(codes.Code(r.answer.GetCode()), r.answer.GetMessage())
		}
		return r.answer, nil
	case <-ctx.Done():
		transport.Cancel(id)
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}
