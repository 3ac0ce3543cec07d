package nodeclient

import (
	"context"

	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// UntilStranded returns a context that also ends once this process reaches neither a majority of the voters nor a
// leader in another process, so that nothing that it asks for can be committed. The caller must call cancel.
func (t *Client) UntilStranded(ctx context.Context) (_ context.Context, cancel context.CancelFunc) {
	ctx, cancel = context.WithCancel(ctx)
	go func() {
		defer cancel()
		await.Until(ctx, t.State, t.stranded)
	}()
	return ctx, cancel
}

func (t *Client) stranded(state *cluster.State) bool {
	voters, unreachable := 0, 0
	for _, m := range state.Members {
		if m.ID == state.Leader && m.Err == nil && m.Address != t.own {
			return false
		}
		if !m.Learner {
			voters++
			if m.Err != nil {
				unreachable++
			}
		}
	}
	return unreachable > 0 && voters-unreachable <= voters/2
}
