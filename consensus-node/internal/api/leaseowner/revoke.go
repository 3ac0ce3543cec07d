package leaseowner

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
)

// errMoved makes the proxy block the renewals again, at the current owner.
var errMoved = status.Error(codes.Aborted, "holdfast: the lease may have moved since its renewals were blocked")

// SubmitRevoke queues a revoke whose renewals are blocked in epoch, unless it could follow a later view in the log.
// A new owner has no block, so it would renew the lease until it learns of the revoke, and a client can see the
// keys go before that. Revokes and views share one queue, so a view that is decided later follows the revoke.
func (c *Coordinator) SubmitRevoke(epoch uint64, revoke propose.Write) {
	refuse := func(err error) { revoke.Done(propose.Outcome{Err: err, NotProposed: true}) }
	term := c.backend.LedTerm()
	if term == 0 {
		refuse(&raftnode.NotLeaderError{Leader: c.backend.Raft.Status().Leader})
		return
	}
	submitted := c.tracker.whileSteady(term, func() bool {
		// Until it has applied an entry of its own term, a leader may have an earlier leader's view in its log.
		state := c.backend.Node.State()
		if state != nil && (state.Term < term || state.Leases.Cluster().GetEpoch() > epoch) {
			return false
		}
		c.backend.Packer.Submit(revoke)
		return true
	})
	if !submitted {
		refuse(errMoved)
	}
}
