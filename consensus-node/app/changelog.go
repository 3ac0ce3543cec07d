package app

import (
	"context"

	"github.com/holdfastdb/holdfast/services/clock"
)

// markCurrent notifies the state machine when it applies changes as they are committed. It applies older ones from the
// start, and from each change of leader, until this member has caught up.
func (n *Node) markCurrent(ctx context.Context) error {
	for ctx.Err() == nil {
		leadership, changed := n.raft.Leadership()
		n.machine.SetCurrent(false)
		if leadership.Leader != 0 {
			if n.machine.Readable(ctx) != nil {
				_ = clock.Pause(ctx, n.cfg.election()/10) // the loop ends with ctx
				continue
			}
			n.machine.SetCurrent(true)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}
