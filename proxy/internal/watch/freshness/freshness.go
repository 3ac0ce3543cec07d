// Package freshness decides what the clients of a proxy get. Its Condition is the source of the health checks, and
// ends the watches that require a leader.
package freshness

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/fanout"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const (
	// checkInterval is the interval between updates of the condition. Every second one takes a read barrier while
	// all is well, and otherwise each.
	checkInterval = 250 * time.Millisecond
	// lostAfter is how long the source of the watches may go unconfirmed. With the time to learn of a write and
	// to check, a watch that misses one ends within 5 T.
	lostAfter = timing.T * 15 / 4
	// lostElections replaces lostAfter for read barriers if that many election timeouts are longer.
	lostElections = 4
	// recoveryTime is how long confirmations may take once their cause of failure has ended.
	recoveryTime = timing.T
	// learningTime is the part of the 5 T that is left for a read barrier to reveal a write.
	learningTime = timing.T
)

// Condition is what the clients of a proxy get.
type Condition uint8

// The conditions, from the best to the worst.
const (
	// Current means that reads, writes and watches work.
	Current Condition = iota
	// NoRoute means that watches work, but the node that serves linearizable reads does not answer them.
	NoRoute
	// NoHub means that the cluster has a quorum, but no hub delivers its changes.
	NoHub
	// NoQuorum means that no reachable node confirms the current revision.
	NoQuorum
)

func (c Condition) String() string {
	return [...]string{
		Current: "current", NoRoute: "linearizable reads time out", NoHub: "no watch-hub delivers the cluster's changes",
		NoQuorum: "no reachable node has a quorum",
	}[c]
}

// evidence records when each part of a Condition last held.
type evidence struct {
	// routed is the last read barrier from the node that serves clients' reads, and quorum the last from any.
	routed, quorum time.Time
	// asked is the latest start of a read barrier that has succeeded. A write that none has revealed is more recent.
	asked time.Time
	// hub is when a hub last had every known revision.
	hub time.Time
	// missed is how long the hubs have lacked a known revision, if none is healthy.
	missed time.Duration
	// leaderless is set if no reachable node has known a leader for longer than etcd waits.
	leaderless bool
}

// verdict derives the Condition from evidence. It reads no clock.
type verdict struct {
	timing    timing.Model
	condition Condition
	// checked is the last call of update, and quorum its evidence.
	checked, quorum time.Time
	// graceUntil is the time before which the condition cannot get worse, because this process was paused.
	graceUntil time.Time
	// resumed is the last time that the nodes answered after a pause, and restored the end of the last NoQuorum.
	resumed, restored time.Time
}

// update must be called at least every checkInterval.
func (v *verdict) update(now time.Time, e evidence) {
	recoveryTime, lostAfter := v.timing.Of(recoveryTime), v.timing.Of(lostAfter)
	quorumLimit := max(lostAfter, v.timing.Elections(lostElections))
	if pause := now.Sub(v.checked); pause > recoveryTime { // of this process
		v.graceUntil = now.Add(min(pause, lostAfter))
	} else if e.quorum.Sub(v.quorum) > recoveryTime { // of the nodes
		v.resumed = now
	}
	v.checked, v.quorum = now, e.quorum
	withoutHub := min(now.Sub(e.hub), now.Sub(v.restored))
	// If the quorum went at about the same time, the hubs may have missed nothing, and they may return with it.
	hubsExcused := e.quorum.Sub(e.hub) < v.timing.Of(fanout.StaleAfter)
	// No fault of the nodes excuses a write that the hubs have missed, or the two timeouts would add up.
	overdue := min(e.missed, now.Sub(v.restored)) >= lostAfter
	next := Current
	switch {
	case e.leaderless || now.Sub(e.quorum) >= quorumLimit:
		next = NoQuorum
	case v.condition == NoQuorum:
		v.restored = now // hubs and routes get their full time, because they may have failed with the nodes
	case overdue, withoutHub >= lostAfter && !hubsExcused:
		next = NoHub
	case min(now.Sub(e.routed), now.Sub(v.restored)) >= quorumLimit:
		next = NoRoute
	}
	// A pause makes all evidence old, so wait for new evidence before giving up.
	waiting := now.Before(v.graceUntil) || now.Sub(v.resumed) < recoveryTime && !overdue
	if next < v.condition || !waiting {
		v.condition = next
	}
}

// lateness returns how much later than learningTime a read barrier that succeeds now may reveal a write. That time
// counts against a hub that lacks the write. It is 0 if no watch depends on it, or if this process was paused.
func (v *verdict) lateness(now time.Time, e evidence) time.Duration {
	paused := now.Before(v.graceUntil) || now.Sub(v.checked) > v.timing.Of(recoveryTime)
	if paused || v.condition == NoQuorum {
		return 0
	}
	unseen := min(now.Sub(e.asked), now.Sub(v.restored))
	return max(0, unseen-v.timing.Of(learningTime))
}

// Config configures a Checker.
type Config struct {
	Hubs     *fanout.Hubs
	Topology *topology.Follower
	Calls    *calls.Client
	Log      *slog.Logger
}

// Checker confirms that the proxy's watches follow the cluster. Twice a second it takes a read barrier,
// whose revision the hubs must then reach. The resulting Condition decides whether watches that require a
// leader end, and what the health checks report. Its cost does not depend on the number of watches or events.
//
// It does nothing while no hub is announced and no client has watched, so a cluster that runs without
// hubs is healthy. It is safe for concurrent use.
type Checker struct {
	config  Config
	began   time.Time
	watched atomic.Bool
	// condition is that of the verdict. It is stored under mu.
	condition await.Value[Condition]

	mu       sync.Mutex
	evidence evidence
	verdict  verdict
	lost     chan struct{} // closed while the condition is NoHub or NoQuorum
}

// New returns a Checker whose Condition is Current until it runs.
func New(config Config) *Checker {
	now := time.Now()
	return &Checker{
		config: config, began: now, lost: make(chan struct{}),
		evidence: evidence{routed: now, quorum: now, asked: now}, verdict: verdict{checked: now, quorum: now},
	}
}

// Condition returns the condition, and a channel that is closed when it changes.
func (f *Checker) Condition() (Condition, <-chan struct{}) { return f.condition.Watch() }

// Health is Condition for the health checks, which decide where clients go. It returns Current instead of NoHub
// while the cluster has no hub at all: every proxy would fail, and reads and writes would stop with the watches.
func (f *Checker) Health() (Condition, <-chan struct{}) {
	condition, changed := f.Condition()
	if condition == NoHub && len(f.config.Topology.Table().Hubs) == 0 {
		return Current, changed
	}
	return condition, changed
}

// Lost returns a channel that is closed when watches that require a leader must end, which may be at once. It
// first waits briefly if the cluster may have just recovered.
func (f *Checker) Lost(ctx context.Context) <-chan struct{} {
	f.await(ctx, f.config.Topology.Timing().Of(recoveryTime), func(c Condition) bool { return c < NoHub })
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lost
}

// AwaitHub waits while a new watch would miss writes. It returns etcd's timeout error after the timeout.
func (f *Checker) AwaitHub(ctx context.Context, timeout time.Duration) error {
	if !f.await(ctx, timeout, func(c Condition) bool { return c != NoHub }) {
		return rpctypes.ErrGRPCTimeout
	}
	return nil
}

// await waits on behalf of a watch, and reports whether the condition became acceptable in time.
func (f *Checker) await(ctx context.Context, timeout time.Duration, acceptable func(Condition) bool) bool {
	if !f.watched.Load() {
		f.watched.Store(true)
		f.check()
	}
	if condition, _ := f.Condition(); acceptable(condition) { // the usual case needs no timer
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, ok := await.Until(ctx, f.Condition, acceptable)
	return ok
}

// Run takes read barriers and updates the condition until ctx is done.
func (f *Checker) Run(ctx context.Context) {
	var reading sync.WaitGroup
	defer reading.Wait()
	var routed, hedged atomic.Bool // whether a barrier is in progress, at the usual node and at any voter
	var stalled atomic.Bool        // whether askStalledLeader is running
	start := func(running *atomic.Bool, work routing.Work, periodic bool) bool {
		if running.Swap(true) {
			return false
		}
		reading.Go(func() {
			defer running.Store(false)
			barrier := calls.Barrier(work)
			barrier.Periodic = periodic
			asked := time.Now()
			if answer, err := f.config.Calls.Do(ctx, barrier); err == nil {
				f.confirm(answer.GetRevision(), asked, work == routing.Control)
			}
		})
		return true
	}
	for range await.Ticks(ctx, checkInterval) {
		condition, _ := f.Condition()
		skip := condition == Current && !routed.Load() && clock.Next(2*checkInterval) <= checkInterval
		if f.check() && !skip && !start(&routed, routing.Control, condition == Current) {
			start(&hedged, routing.Barrier, false)
		}
		if f.config.Topology.Table().LeaderStalled && !stalled.Swap(true) {
			reading.Go(func() {
				defer stalled.Store(false)
				f.askStalledLeader(ctx)
			})
		}
	}
}

// askStalledLeader learns the revision of a leader that cannot commit, so that watches leave the hub of a member
// that lags. No read barrier may succeed during a stall, and this answer confirms no quorum.
func (f *Checker) askStalledLeader(ctx context.Context) {
	answer, err := f.config.Calls.DoOrLocal(ctx, calls.Barrier(routing.Barrier))
	if err != nil {
		return
	}
	f.mu.Lock()
	now := time.Now()
	since := now.Add(-f.verdict.lateness(now, f.evidence))
	f.mu.Unlock()
	f.config.Hubs.Expect(answer.GetRevision(), since)
}

// confirm records a successful read barrier that began at the time asked.
func (f *Checker) confirm(revision int64, asked time.Time, routed bool) {
	f.mu.Lock()
	now := time.Now()
	since := now.Add(-f.verdict.lateness(now, f.evidence))
	f.evidence.quorum = now
	if routed {
		f.evidence.routed = now
	}
	if asked.After(f.evidence.asked) {
		f.evidence.asked = asked
	}
	f.mu.Unlock()
	f.config.Hubs.Expect(revision, since)
	f.check()
}

// check updates the condition, and reports whether the proxy has watches to confirm.
func (f *Checker) check() (used bool) {
	used = f.watched.Load() || len(f.config.Topology.Table().Hubs) > 0
	hub, missed, table := f.config.Hubs.CurrentAt(), f.config.Hubs.Missed(), f.config.Topology.Table()
	lostAt, leaderless := table.QuorumLostAt()
	f.mu.Lock()
	defer f.mu.Unlock()
	now, before := time.Now(), f.verdict.condition
	if used {
		f.evidence.hub, f.evidence.missed = hub, missed
		f.evidence.leaderless = leaderless && !now.Before(lostAt)
	} else {
		f.evidence = evidence{routed: now, quorum: now, asked: now, hub: now}
	}
	f.verdict.timing = table.Timing
	f.verdict.update(now, f.evidence)
	after := f.verdict.condition
	switch {
	case after == before:
		return used
	case after >= NoHub && before < NoHub:
		close(f.lost)
		log := f.config.Log.Warn
		if !f.watched.Load() && logging.MayBeStarting(f.began) { // a member that starts before the others has no quorum at first
			log = f.config.Log.Info
		}
		log("watches are stale; ending those that require a leader", "cause", after.String())
	case after < NoHub && before >= NoHub:
		f.lost = make(chan struct{})
		f.config.Log.Info("watches are current again")
	}
	f.condition.Store(after)
	return used
}
