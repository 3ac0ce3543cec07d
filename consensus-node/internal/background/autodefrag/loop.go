package autodefrag

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// checkInterval is how often the sizes are read. Other members are called only
// when there is work to do.
const checkInterval = 500 * time.Millisecond

var (
	// askBackoff separates the questions of a member that must wait. Two members that ask at the same moment see
	// each other's claim and both wait. Without jitter, they would do so again at every attempt.
	askBackoff = clock.Backoff{First: checkInterval, Max: 2 * time.Second, Jitter: 1}
	// failureBackoff follows a failure. The other members do not wait for this one meanwhile.
	failureBackoff = clock.Backoff{First: 30 * time.Second, Max: time.Hour}
)

// Storage describes a member's database at one moment.
type Storage struct {
	// Size is the size of the file and InUse that of its pages that are not free, in bytes.
	Size, InUse int64
	// Urgent means that the file blocks writes: it has filled the disk or its memory map.
	Urgent bool
	// Damaged means that the database cannot be copied.
	Damaged bool
}

// Member is the running member as a Loop uses it. Its methods must be safe for concurrent use.
type Member interface {
	Storage() Storage
	// State returns the member's state. It leaves Wanted unset, and sets Claimed only if a defragmentation is
	// running; Loop.State adds its own flags to both.
	State(ctx context.Context) *peerv1.StorageState
	// Members returns the applied member list.
	Members() []member.Member
	// Ask calls Loop.State of another member.
	Ask(ctx context.Context, other member.Member) (*peerv1.StorageState, error)
	Defragment(ctx context.Context) error
}

// Loop defragments one member. It serves the Storage service whether or not Run is called.
type Loop struct {
	peerv1.UnimplementedStorageServer

	Member    Member
	Threshold Threshold
	// Delay is how long the threshold must stay reached. Free pages that are reused meanwhile are not worth a
	// defragmentation.
	Delay time.Duration
	Log   *slog.Logger

	wanted, claimed, waiting atomic.Bool
	succeeded, failed        atomic.Uint64

	// Only Run uses these.
	wantedSince, restUntil, askAt time.Time
	asks, failures                int // consecutive
	lastObstacle                  string
}

// Counts is what a Loop has done since the start.
type Counts struct {
	Succeeded, Failed uint64
	// Waiting means that a defragmentation is due and waits for other members.
	Waiting bool
}

// Counts returns the Loop's counters. It is safe for concurrent use.
func (l *Loop) Counts() Counts {
	return Counts{Succeeded: l.succeeded.Load(), Failed: l.failed.Load(), Waiting: l.waiting.Load()}
}

// State implements peerv1.StorageServer.
func (l *Loop) State(ctx context.Context, _ *peerv1.StorageStateRequest) (*peerv1.StorageState, error) {
	state := l.Member.State(ctx)
	state.Claimed = state.GetClaimed() || l.claimed.Load()
	state.Wanted = l.wanted.Load()
	return state, nil
}

// Run defragments whenever it is due, until ctx ends.
func (l *Loop) Run(ctx context.Context) error {
	for clock.Pause(ctx, clock.Next(checkInterval)) == nil {
		l.step(ctx, time.Now)
	}
	return nil
}

func (l *Loop) step(ctx context.Context, now func() time.Time) {
	if !l.due(now()) {
		l.waiting.Store(false)
		l.asks, l.lastObstacle = 0, ""
		return
	}
	if now().Before(l.askAt) {
		return
	}
	l.claimed.Store(true)
	defer l.claimed.Store(false)
	if reason, err := l.ask(ctx); reason != "" {
		l.waiting.Store(true)
		l.askAt = now().Add(askBackoff.Delay(l.asks))
		l.asks++
		if reason != l.lastObstacle && ctx.Err() == nil {
			l.Log.Info("automatic defragmentation is waiting", "reason", reason, "error", err)
		}
		l.lastObstacle = reason
		return
	}
	l.waiting.Store(false)
	l.asks, l.lastObstacle = 0, ""
	l.restUntil = l.defragment(ctx, now)
	l.wanted.Store(false)
}

// due records in wanted whether this member should defragment, and reports whether that has been so for Delay
// or is urgent.
func (l *Loop) due(now time.Time) bool {
	storage := l.Member.Storage()
	wanted := !storage.Damaged && !now.Before(l.restUntil) && l.Threshold.reached(storage)
	if was := l.wanted.Swap(wanted); !was {
		l.wantedSince = now
	}
	return wanted && (storage.Urgent || now.Sub(l.wantedSince) >= l.Delay)
}

// ask returns why this member must wait, or "". The error is that of a member that did not answer.
func (l *Loop) ask(ctx context.Context) (reason string, err error) {
	// The state comes first: its linearizable read brings the member list up to date.
	self := l.Member.State(ctx)
	if self.GetClaimed() {
		return "a requested defragmentation is running", nil
	}
	others := slices.DeleteFunc(slices.Clone(l.Member.Members()), func(m member.Member) bool { return m.ID == self.GetMemberId() })
	replies := peers.AskAll(others, func(other member.Member) reply {
		state, err := l.Member.Ask(ctx, other)
		if err == nil && (state.GetMemberId() != other.ID || state.GetClusterId() != self.GetClusterId()) {
			err = fmt.Errorf("its address is that of member %x of cluster %x", state.GetMemberId(), state.GetClusterId())
		}
		return reply{member: other, state: state, err: err}
	})
	if i := slices.IndexFunc(replies, func(r reply) bool { return r.err != nil && !r.member.Learner }); i >= 0 {
		err = replies[i].err
	}
	return obstacle(self, replies), err
}

// defragment runs one defragmentation and returns the earliest time for the next.
func (l *Loop) defragment(ctx context.Context, now func() time.Time) time.Time {
	before, began := l.Member.Storage(), now()
	l.Log.Info("automatic defragmentation started", "bytes", before.Size, "bytes_in_use", before.InUse)
	err := l.Member.Defragment(ctx)
	var pause time.Duration
	switch {
	case err == nil:
		l.succeeded.Add(1)
		l.failures = 0
		after, took := l.Member.Storage(), now().Sub(began)
		l.Log.Info("automatic defragmentation finished", "bytes_before", before.Size, "bytes_after", after.Size, "took", took.String())
		pause = took // if the file is still above the threshold, spend at most half of the time defragmenting
		if after.Size >= before.Size && l.Threshold.reached(after) {
			// The run freed nothing. This pause does not grow, because a compaction may free much at any time.
			pause = max(pause, failureBackoff.First)
		}
	case ctx.Err() == nil:
		l.failed.Add(1)
		pause = failureBackoff.Delay(l.failures)
		l.failures++
		l.Log.Warn("automatic defragmentation failed", "error", err, "retry_in", pause.String())
	}
	return now().Add(pause)
}
