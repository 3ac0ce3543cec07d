package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/history"
)

const (
	lockTTL = 4 * time.Second
	// lockTimeout is how long a client waits for a lock before it retries with a new session.
	lockTimeout = 15 * time.Second
)

// Locks acquires locks in sequence with clientv3's concurrency package until ctx is done, and
// passes each hold to note. Some locks are released; others are abandoned until their lease
// expires. After any error, the client starts a new session.
func (w *Workload) Locks(ctx context.Context, c Client, locks int, note func(history.Hold)) {
	rng := w.rand(c.Name)
	for ctx.Err() == nil {
		if !w.lockOnce(ctx, c, rng, fmt.Sprintf("lock%d", rng.IntN(locks)), note) {
			_ = clock.Pause(ctx, pauseAfterFailure)
		}
	}
}

// lockOnce runs one session and reports whether it acquired the lock.
func (w *Workload) lockOnce(ctx context.Context, c Client, rng *rand.Rand, name string, note func(history.Hold)) bool {
	// Canceling this context stops the session's keepalives, as if the process had died.
	living, die := context.WithCancel(ctx)
	defer die()
	granting, cancel := context.WithTimeout(living, OpTimeout)
	defer cancel()
	sent := w.Now()
	granted, err := c.Grant(granting, int64(lockTTL/time.Second))
	if err != nil {
		return false
	}
	answers, err := c.KeepAlive(living, granted.ID)
	if err != nil {
		return false
	}
	l := &life{sent: sent, answered: sent, granted: time.Duration(granted.TTL) * time.Second, over: make(chan struct{})}
	go l.follow(answers, w.Now) // exits when living is canceled
	defer func() { die(); <-l.over }()
	session, err := concurrency.NewSession(c.Client, concurrency.WithLease(granted.ID), concurrency.WithContext(living))
	if err != nil {
		return false
	}
	mutex := concurrency.NewMutex(session, name)
	waiting, stop := context.WithTimeout(living, lockTimeout)
	defer stop()
	if mutex.Lock(waiting) != nil {
		return false
	}
	hold := history.Hold{Lock: name, Client: c.Name, From: w.Now()}
	keepFor(ctx, rng, l)
	if rng.IntN(3) > 0 {
		hold.Until = min(w.Now(), l.until())
		unlocking, cancel := context.WithTimeout(living, OpTimeout)
		defer cancel()
		_ = mutex.Unlock(unlocking) // if Unlock fails, the lock ends with its lease
	} else {
		hold.Until = l.until() // abandon the lock
	}
	if hold.Until > hold.From {
		note(hold)
	}
	return true
}

// together is the window in which a response may belong to a keepalive sent before the previous
// response. clientv3 sends a keepalive every 500 ms while none is answered, and otherwise every
// third of lockTTL.
const together = time.Second

// life tracks a lower bound on a lease's lifetime. The last answered keepalive was sent after the
// previous response arrived, unless both responses fall within together. This requires responses to
// be read as they arrive, including while the client waits for its lock.
type life struct {
	granted time.Duration
	over    chan struct{} // closed when the keepalive responses end

	mu             sync.Mutex
	sent, answered time.Duration
}

// follow consumes keepalive responses until the channel is closed.
func (l *life) follow(answers <-chan *clientv3.LeaseKeepAliveResponse, now func() time.Duration) {
	defer close(l.over)
	for range answers {
		l.mu.Lock()
		if at := now(); at-l.answered >= together {
			l.sent, l.answered = l.answered, at
		}
		l.mu.Unlock()
	}
}

func (l *life) until() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sent + l.granted
}

// keepFor holds the lock for a random time, or until the keepalive responses end.
func keepFor(ctx context.Context, rng *rand.Rand, l *life) {
	timer := time.NewTimer(time.Duration(rng.Int64N(int64(lockTTL))))
	defer timer.Stop()
	select {
	case <-l.over:
	case <-timer.C:
	case <-ctx.Done():
	}
}
