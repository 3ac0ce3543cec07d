package calls

import (
	"context"
	"errors"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
)

// ErrQuorumLost ends a call of DoWithQuorum.
var ErrQuorumLost = errors.New("calls: the cluster has lost its quorum")

// DoWithQuorum is Do, but returns ErrQuorumLost instead of waiting for a leader in vain.
func (c *Client) DoWithQuorum(ctx context.Context, call *Call) (*consensusv1.Answer, error) {
	a := c.begin(ctx, call)
	a.needsQuorum = !call.RequireLeader && call.Class != routing.Member
	return a.run()
}

// DoOrLocal makes a read that etcd serves from one member's state. While there is a quorum it is the same as Do. Without
// one, any reachable member answers with what it has applied, unless the call requires a leader.
func (c *Client) DoOrLocal(ctx context.Context, call *Call) (*consensusv1.Answer, error) {
	answer, err := c.DoWithQuorum(ctx, call)
	if !errors.Is(err, ErrQuorumLost) {
		return answer, err
	}
	// Without a leader the member cannot catch up with MinRevision.
	local := *call
	local.Class, local.MinRevision, local.local = routing.Serializable, 0, true
	return c.Do(ctx, &local)
}

// quorumLostAt returns when the call ends with ErrQuorumLost unless a leader appears, or the zero time. Members notice
// a lost leader late, so a call that has itself waited as long as an election takes does not wait for the table.
func (a *attempts) quorumLostAt(table *routing.Table) time.Time {
	if at, leaderless := table.QuorumLostAt(); a.needsQuorum && leaderless {
		return earlier(at, a.began.Add(table.Timing.Elections(2)))
	}
	return time.Time{}
}
