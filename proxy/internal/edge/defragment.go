package edge

import (
	"bytes"
	"context"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
)

// errNoMember is returned while no member is known.
var errNoMember = status.Error(codes.Unavailable, "holdfast: no cluster member is known yet; retry when the proxy has reached a consensus node")

// defragmentMax limits one round over all members, so that an unresponsive member cannot block the
// next round.
const defragmentMax = time.Hour

// defragment returns a handler that defragments the members one at a time, so that at most one is
// slowed down. A member that fails or is unreachable does not stop the round; the first error is
// returned. etcd's client calls each member's endpoint itself, but here an endpoint is a proxy, not
// a member. `defrag --cluster` calls each proxy once for each member, so a member skips the repeated requests.
// A proxy with a local node defragments only that node.
//
// As in etcd, the work continues if the client disconnects: etcdctl waits five seconds, and a large
// database takes minutes.
func defragment(e *Edge) func(context.Context, *calls.Call) (*consensusv1.Answer, error) {
	var rounds singleflight.Group // requests that arrive during a round share its result
	return func(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
		if own := e.config.Topology.Table().Own; own != "" {
			return e.config.Calls.Ask(ctx, own, call)
		}
		own := *call // the original request is valid only until its handler returns
		own.Request, own.IfNeeded = bytes.Clone(call.Request), true
		round := rounds.DoChan("", func() (any, error) {
			detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), defragmentMax)
			defer cancel()
			return e.defragmentAll(detached, &own)
		})
		select {
		case result := <-round:
			return result.Val.(*consensusv1.Answer), result.Err
		case <-ctx.Done():
			return nil, status.FromContextError(ctx.Err()).Err()
		}
	}
}

func (e *Edge) defragmentAll(ctx context.Context, call *calls.Call) (answer *consensusv1.Answer, first error) {
	nodes := e.config.Topology.Table().Nodes
	if len(nodes) == 0 {
		return nil, errNoMember
	}
	for _, node := range nodes {
		answered, err := e.config.Calls.Ask(ctx, node.Endpoint, call)
		if err != nil && first == nil {
			first = err
		}
		answer = answered
	}
	if first != nil {
		return nil, first
	}
	return answer, nil
}
