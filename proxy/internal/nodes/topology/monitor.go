package topology

import (
	"context"
	"sync"
	"time"
)

// leaderlessElections is the number of election timeouts without a leader after which streams that
// require a leader are closed, as in etcd.
const leaderlessElections = 3

// Monitor notifies keepalive streams that require a leader when there has been none for too long. It
// is safe for concurrent use.
type Monitor struct {
	follower *Follower
	election time.Duration

	mu   sync.Mutex
	lost chan struct{}
}

// NewMonitor returns a Monitor. election is the cluster's election timeout.
func NewMonitor(follower *Follower, election time.Duration) *Monitor {
	return &Monitor{follower: follower, election: election, lost: make(chan struct{})}
}

// Lost returns a channel that is closed once there has been no leader for three election timeouts.
func (m *Monitor) Lost() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lost
}

// Leaderless reports whether there has been no leader for three election timeouts.
func (m *Monitor) Leaderless() bool {
	return m.follower.LeaderlessFor() >= leaderlessElections*m.election
}

// Run monitors the leader until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	ticker := time.NewTicker(m.election)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if !m.Leaderless() {
			continue
		}
		// End the streams that require a leader, and those that wait for one. Later streams get the
		// new channel.
		m.mu.Lock()
		close(m.lost)
		m.lost = make(chan struct{})
		m.mu.Unlock()
	}
}
