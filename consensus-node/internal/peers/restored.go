package peers

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
)

// RestoreCheck keeps a restored member away from the members of earlier generations, which have longer logs and would
// undo the restore. The handshake does that once the new generation has its number. Until then, a peer that has a
// generation may just as well have been restored together with this member, and have started sooner. The difference is
// that such a peer has never seen this member run. It is safe for concurrent use.
type RestoreCheck struct {
	Client   Client
	MemberID uint64
	Views    *node.Views
	// Committed is the commit index with which the member has started.
	Committed uint64
	// Term returns the member's Raft term.
	Term func() uint64

	// earlier is the set of generations that were found to precede the restore.
	earlier sync.Map
}

// Admit implements transport.Config.Admit for a member that has not started empty. It takes at most QueryTimeout.
func (r *RestoreCheck) Admit(ctx context.Context, id uint64, peerURLs []string) error {
	switch state := r.Views.State(); {
	case state != nil && !state.GenerationPending():
		return nil
	case state == nil || state.Index < r.Committed:
		return errors.New("this member is still reading its generation from its log")
	}
	topology := r.Client.topologyOf(ctx, id, peerURLs)
	if topology == nil {
		return fmt.Errorf("the restored member cannot ask member %x at %v whether it was restored too", id, peerURLs)
	}
	generation := topology.GetLeaseMembership().GetLineage()
	// After an election, it may be this run that the peer has seen.
	if FindByID(MembersOf(topology), r.MemberID).HasRun() && r.Term() <= datadir.BootstrapTerm {
		r.earlier.Store(generation, true)
	}
	if _, earlier := r.earlier.Load(generation); earlier {
		return fmt.Errorf("member %x belongs to another generation of the cluster than member %x, which was restored "+
			"since it ran there: stop member %[1]x and restore it too", id, r.MemberID)
	}
	return nil
}
