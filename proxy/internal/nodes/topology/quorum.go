package topology

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// quorumAlarm closes a channel when the table's quorum counts as lost. The Follower's mutex guards it.
type quorumAlarm struct {
	lost  chan struct{}
	timer *time.Timer // nil while there is a leader
}

// follow starts the timer when the leader is lost, and starts afresh when there is one again.
func (a *quorumAlarm) follow(table *routing.Table) {
	if a.timer != nil && !a.timer.Stop() {
		if !table.HasLeader() {
			return // it has rung
		}
		a.lost = make(chan struct{})
	}
	a.timer = nil
	if at, leaderless := table.QuorumLostAt(); leaderless {
		lost := a.lost
		a.timer = time.AfterFunc(time.Until(at), func() { close(lost) })
	}
}

// QuorumLost returns a channel that is closed when routing.Table.QuorumLostAt has come, which may be already.
func (f *Follower) QuorumLost() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.quorum.lost
}

// leadership is a period in which every table has a leader, though not always the same one.
type leadership struct {
	context.Context
	end context.CancelFunc
}

func newLeadership() leadership {
	ctx, end := context.WithCancel(context.Background())
	return leadership{ctx, end}
}

// next returns the period of the next table, which has ended if that table has no leader.
func (l leadership) next(table *routing.Table) leadership {
	if !table.HasLeader() {
		l.end()
	} else if l.Err() != nil {
		return newLeadership()
	}
	return l
}

// WhileLeader returns a context that ends as soon as the table has no leader, which may be already.
func (f *Follower) WhileLeader() context.Context { return f.now.Load().led.Context }
