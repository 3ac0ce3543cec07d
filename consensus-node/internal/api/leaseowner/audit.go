package leaseowner

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// auditedKeys returns the keys of leases that are about to expire, or nil if there is no audit log.
func (c *Coordinator) auditedKeys(ids []int64) map[int64][][]byte {
	if c.backend.Audit == nil {
		return nil
	}
	keys := map[int64][][]byte{}
	if state := c.backend.Node.State(); state != nil {
		for _, id := range ids {
			keys[id] = state.Leases.Keys(id)
		}
	}
	return keys
}

// auditExpiries logs the leases that were revoked, or all of them if the outcome is unknown. They cannot be
// logged later: the lease-service asks again, but a retry that finds a lease gone cannot determine what removed
// it.
func (c *Coordinator) auditExpiries(ids []int64, keys map[int64][][]byte, outcome propose.Outcome, err error) {
	if keys == nil || outcome.NotProposed || status.Code(err) == codes.FailedPrecondition {
		return
	}
	response, _ := outcome.Response.(*consensusv1.ExpireLeasesResponse)
	for i, id := range ids {
		switch {
		case err != nil:
			c.backend.Audit.Expiry(id, keys[id], 0, err)
		case i < len(response.GetRevisions()) && response.GetOutcomes()[i] == consensusv1.ExpireOutcome_EXPIRE_OUTCOME_REVOKED:
			c.backend.Audit.Expiry(id, keys[id], response.GetRevisions()[i], nil)
		}
	}
}
