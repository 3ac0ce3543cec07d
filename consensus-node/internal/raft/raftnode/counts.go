package raftnode

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
)

// Counts holds the numbers of slow and failed operations since startup.
type Counts struct {
	// SlowReads counts read index requests with no response after half an election timeout.
	// FailedReads counts ReadIndex calls that exceeded their deadline.
	SlowReads, FailedReads uint64
	// LateHeartbeats counts heartbeats that this leader sent more than two ticks after the previous
	// ones.
	LateHeartbeats uint64
}

type counters struct{ slowReads, failedReads, lateHeartbeats atomic.Uint64 }

// Counts returns the current counts. It is cheap and does not involve the loop.
func (n *Node) Counts() Counts {
	c := &n.counters
	return Counts{SlowReads: c.slowReads.Load(), FailedReads: c.failedReads.Load(), LateHeartbeats: c.lateHeartbeats.Load()}
}

// countRead counts err if it is a timeout, and returns it.
func (n *Node) countRead(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		n.counters.failedReads.Add(1)
	}
	return err
}

// countHeartbeat counts late heartbeats. It is called when heartbeats are sent.
func (l *loop) countHeartbeat() {
	if l.n.stepper != nil {
		return // ticks are not driven by real time
	}
	if l.state != raft.StateLeader {
		l.heartbeat = time.Time{}
		return
	}
	now := time.Now()
	if !l.heartbeat.IsZero() && now.Sub(l.heartbeat) > 2*l.n.cfg.Tick {
		l.n.counters.lateHeartbeats.Add(uint64(l.others))
	}
	l.heartbeat = now
}
