package edge

import (
	"context"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/clients"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/startgate"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// AwaitJoined passes a call that needs the cluster through Config.Gate, and returns the gate's error.
func (e *Edge) AwaitJoined(ctx context.Context) error {
	return e.passGate(ctx, connectionOf(ctx), &calls.Call{Class: routing.Write})
}

// gated passes a unary call through the gate before it is served.
func (e *Edge) gated(serve serving) serving {
	return func(ctx context.Context, x *Request, conn *connection) error {
		if err := e.passGate(ctx, conn, &x.call); err != nil {
			return err
		}
		if conn != nil && conn.gated != nil && needsOneMember(&x.call) {
			defer conn.gated.Forget()
		}
		return serve(ctx, x, conn)
	}
}

// passGate is AwaitJoined for any call that its route has described. conn may be nil.
func (e *Edge) passGate(ctx context.Context, conn *connection, call *calls.Call) error {
	var gated startgate.Call
	if conn != nil {
		gated.Conn = conn.gated
	}
	if gated.Conn == nil && e.config.Gate.IsOpen() {
		return nil
	}
	gated.Local = e.config.Topology.Table().Own != "" && needsOneMember(call)
	gated.Keys = call.Work.ReadsKeys() && call.Work != routing.Snapshot // the member refuses that with advice
	gated.Retried = clients.RepeatsCall(ctx)
	return e.config.Gate.Admit(ctx, gated)
}

// needsOneMember reports whether a standalone member can serve the call without the others.
func needsOneMember(call *calls.Call) bool {
	return call.Class == routing.Serializable || call.Class == routing.Member ||
		call.Method == consensusv1.Method_METHOD_SNAPSHOT || call.Method == consensusv1.Method_METHOD_DEFRAGMENT
}
