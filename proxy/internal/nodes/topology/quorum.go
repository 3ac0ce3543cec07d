package topology

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/services/clock"
)

const (
	// quorumElections is how many election timeouts an election may take before the quorum counts as lost.
	quorumElections = 2
	// quorumPoll is the interval at which a waiting request checks whether the quorum is lost.
	quorumPoll = 50 * time.Millisecond
)

// QuorumLost reports whether no reachable member knows a leader, and either that state or a request that began at the given time has
// lasted longer than an election takes. Members notice a lost leader late, so the request's wait counts too.
func (m *Monitor) QuorumLost(began time.Time) bool {
	leaderless := m.follower.LeaderlessFor()
	return leaderless > 0 && max(leaderless, time.Since(began)) >= quorumElections*m.election
}

// WhileQuorum returns a context that is cancelled once QuorumLost(began) is true.
func (m *Monitor) WhileQuorum(ctx context.Context, began time.Time) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(quorumPoll, func() { // most requests have ended by then and need no goroutine
		for ctx.Err() == nil && !m.QuorumLost(began) {
			_ = clock.Pause(ctx, quorumPoll) // the loop checks ctx
		}
		cancel()
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
