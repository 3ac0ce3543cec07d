package calls

import (
	"context"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
)

// DoOrLocal makes a read that etcd serves from one member's state. While there is a quorum it is the same as Do. Once the monitor
// finds the quorum lost, any reachable member answers with what it has applied, unless the call requires a leader.
func (c *Client) DoOrLocal(ctx context.Context, monitor *topology.Monitor, call *Call) (*consensusv1.Answer, error) {
	return c.orLocal(ctx, monitor, call, c.Do)
}

// orLocal is DoOrLocal with do as the read while there is a quorum.
func (c *Client) orLocal(
	ctx context.Context, monitor *topology.Monitor, call *Call, do func(context.Context, *Call) (*consensusv1.Answer, error),
) (*consensusv1.Answer, error) {
	if call.RequireLeader || call.Class == routing.Member {
		return do(ctx, call)
	}
	if began := time.Now(); !monitor.QuorumLost(began) {
		whileQuorum, cancel := monitor.WhileQuorum(ctx, began)
		defer cancel()
		answer, err := do(whileQuorum, call)
		if err == nil || whileQuorum.Err() == nil || ctx.Err() != nil {
			return answer, err
		}
	}
	// Without a leader the member cannot catch up with MinRevision.
	local := *call
	local.Class, local.MinRevision, local.local = routing.Serializable, 0, true
	return c.Do(ctx, &local)
}
