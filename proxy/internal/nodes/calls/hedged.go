package calls

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
)

// hedgeAfter is how long a hedged read waits for its usual node before the other voters get it too.
const hedgeAfter = 100 * time.Millisecond

// Hedged makes the small linearizable reads that watches depend on. They succeed as long as the proxy reaches
// any voter that has a quorum, even if the leader is unreachable or the local node has stopped applying.
type Hedged struct{ Client *Client }

// Do is Client.Do for a call of class Linearizable. If the call takes longer than hedgeAfter, Do also sends it
// to every voter, and returns the first response.
func (h Hedged) Do(ctx context.Context, call *Call) (*consensusv1.Answer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The usual attempt has its own goroutine too, because it cannot be cancelled while it connects.
	first, shared := make(chan result, 1), *call
	attempt := func(call Call) {
		answer, err := h.Client.Do(ctx, &call)
		if code := status.Code(err); call.only != "" && (ctx.Err() != nil || code == codes.Unavailable || code == codes.DeadlineExceeded) {
			return
		}
		select {
		case first <- result{answer, err}:
		default:
		}
	}
	go attempt(shared)
	timer := time.AfterFunc(hedgeAfter, func() {
		for _, node := range h.Client.config.Topology.Table().Nodes {
			pinned := shared
			pinned.Class, pinned.only = routing.Spread, node.Endpoint
			go attempt(pinned)
		}
	})
	defer timer.Stop()
	r := <-first
	return r.answer, r.err
}

// DoOrLocal is Client.DoOrLocal with a hedged read while there is a quorum.
func (h Hedged) DoOrLocal(ctx context.Context, monitor *topology.Monitor, call *Call) (*consensusv1.Answer, error) {
	return h.Client.orLocal(ctx, monitor, call, h.Do)
}
