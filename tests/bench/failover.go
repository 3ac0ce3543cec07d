package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// leaderKills is the number of times that a run kills the leader.
	leaderKills = 5
	// retryTimeout limits one call of the failover client. After a timeout or an error, the client
	// immediately tries the next endpoint.
	retryTimeout = 100 * time.Millisecond
	// afterwards is how long measurement continues after the first write through the new leader,
	// since writes may stall again.
	afterwards = time.Second
)

// retrying is a load of one client that writes continuously with a short timeout and moves to the
// next endpoint after a failure. Every call is a new put, whatever the outcome of the last. Errors
// do not end the load; the row's steps detect when writes stop succeeding.
func retrying(ctx context.Context, t *target, _ int, m *meter) error {
	v := value(rand.New(rand.NewPCG(4, 0)), valueBytes)
	for at := 0; ctx.Err() == nil; {
		began := time.Now()
		calling, cancel := context.WithTimeout(context.WithoutCancel(ctx), retryTimeout)
		_, err := pb.NewKVClient(t.conn(at)).Put(calling, &pb.PutRequest{Key: keyAt(0), Value: v})
		cancel()
		if err != nil {
			m.failed(err)
			at++
			continue
		}
		now := time.Now()
		m.gaps.acknowledged(began, now)
		m.record(now.Sub(began))
	}
	return nil
}

// gaps tracks the time between acknowledged writes. The zero value is ready to use.
type gaps struct {
	mu          sync.Mutex
	began, last time.Time // of the latest acknowledged write
	longest     time.Duration
}

// acknowledged records a write's send and acknowledgement times. Only one goroutine calls it.
func (g *gaps) acknowledged(began, at time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.last.IsZero() {
		g.longest = max(g.longest, at.Sub(g.last))
	}
	g.began, g.last = began, at
}

// take returns and resets the longest gap between consecutive acknowledged writes that ended since
// the previous call.
func (g *gaps) take() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	longest := g.longest
	g.longest = 0
	return longest
}

// sentSince reports whether a write sent at or after the given time has been acknowledged.
func (g *gaps) sentSince(at time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.last.IsZero() && !g.began.Before(at)
}

// failovers kills the leader repeatedly and records the longest gap around each kill. The killed
// node restarts and catches up before the next kill.
func failovers(ctx context.Context, st *stage) error {
	for n := range leaderKills {
		if err := failover(ctx, st); err != nil {
			return fmt.Errorf("failover %d of %d: %w (the client's last error: %w)", n+1, leaderKills, err, st.meter.lastError())
		}
	}
	return nil
}

func failover(ctx context.Context, st *stage) error {
	if err := st.writing(ctx); err != nil {
		return err
	}
	if err := pause(ctx, st.warmup); err != nil {
		return err
	}
	leader, err := st.nodes.leader(ctx, st.nodes.names)
	if err != nil {
		return err
	}
	if err := st.open(); err != nil {
		return err
	}
	st.meter.gaps.take() // discard earlier gaps
	if err := st.nodes.kill(ctx, leader); err != nil {
		return err
	}
	next, err := st.nodes.leader(ctx, st.nodes.but(leader))
	if err != nil {
		return err
	}
	if err := st.writing(ctx); err != nil {
		return err
	}
	if err := pause(ctx, afterwards); err != nil {
		return err
	}
	if err := st.writing(ctx); err != nil { // count a gap in progress in full
		return err
	}
	st.gaps = append(st.gaps, st.meter.gaps.take())
	if err := st.shut(); err != nil {
		return err
	}
	if err := st.nodes.start(ctx, leader); err != nil {
		return err
	}
	return st.nodes.level(ctx, leader, next)
}

// writing waits for the acknowledgement of a write sent after the call.
func (st *stage) writing(ctx context.Context) error {
	now := time.Now()
	return await(ctx, func() error {
		if !st.meter.gaps.sentSince(now) {
			return fmt.Errorf("no write is acknowledged for %v", time.Since(now).Round(time.Millisecond))
		}
		return nil
	})
}
