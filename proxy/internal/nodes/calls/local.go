package calls

import (
	"context"
	"errors"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// stalledWait is how long a call waits for a quorum although the leader is stalled. If a follower has acknowledged a
// write before the call, the leader learns of that commit within this time.
const stalledWait = timing.T / 2

// ErrQuorumLost ends a call of DoWithQuorum.
var ErrQuorumLost = errors.New("calls: the cluster has lost its quorum")

// DoWithQuorum is Do, but returns ErrQuorumLost instead of waiting in vain for a leader that can commit.
func (c *Client) DoWithQuorum(ctx context.Context, call *Call) (*consensusv1.Answer, error) {
	a := c.begin(ctx, call)
	a.needsQuorum = !call.RequireLeader && call.Class != routing.Member
	return a.run()
}

// DoOrLocal makes a read that etcd serves from one member's state. While there is a quorum it is the same as Do.
// Without one, a member answers with what it has applied, unless the call requires a leader. That member is the
// stalled leader, if there is one.
func (c *Client) DoOrLocal(ctx context.Context, call *Call) (*consensusv1.Answer, error) {
	answer, err := c.DoWithQuorum(ctx, call)
	if !errors.Is(err, ErrQuorumLost) {
		return answer, err
	}
	// Without a quorum the member cannot catch up with MinRevision.
	local := *call
	local.Class, local.MinRevision = routing.Serializable, 0
	local.Local, local.unconfirmed = true, true
	return c.Do(ctx, &local)
}

// quorumLostAt returns when the call ends with ErrQuorumLost unless the table changes, or the zero time. Members notice
// a lost leader late, so a call that has itself waited as long as an election takes does not wait for the table.
func (a *attempts) quorumLostAt(table *routing.Table) time.Time {
	switch at, leaderless := table.QuorumLostAt(); {
	case a.needsQuorum && leaderless:
		return earlier(at, a.began.Add(table.Timing.Elections(2)))
	case a.needsQuorum && table.LeaderStalled:
		return a.began.Add(table.Timing.Of(stalledWait))
	}
	return time.Time{}
}
