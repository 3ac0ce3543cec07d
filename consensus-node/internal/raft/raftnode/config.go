package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Fixed limits. Messages are capped so that a lost or slow one costs little. The in-flight bytes
// per follower allow 1 Gbit/s at a 250 ms round trip. Up to applyBytesMax of committed entries may
// be queued for the state machine.
const (
	messageBytesMax   = 1 << 20
	inflightMessages  = 512
	inflightBytesMax  = 32 << 20
	applyBytesMax     = 16 << 20
	workQueueMax      = 1024
	inboxMax          = 256
	proposalsPerRound = 128
)

// DefaultLogBytesKept is the default of Config.LogBytesKept.
const DefaultLogBytesKept = 32 << 20

// Config holds a node's identity, settings, initial state and dependencies.
type Config struct {
	// ID is this member's ID. It must not be 0.
	ID uint64
	// Tick is the heartbeat interval (default 100 ms). ElectionTicks is the number of ticks without
	// a leader that starts an election (default 10).
	Tick          time.Duration
	ElectionTicks int
	// Now reads a clock that keeps running during system suspend. The default is CLOCK_BOOTTIME.
	Now func() time.Duration

	// CatchUpEntries is the number of entries retained behind the applied index for slow followers
	// (default 5,000). SnapshotCount is how many more accumulate before the log is truncated
	// (default 10,000).
	SnapshotCount, CatchUpEntries uint64
	// LogBytesKept limits the size of the entries in memory (default 32 MiB), because an entry may
	// hold hundreds of writes. Above it, the log is truncated to half the limit regardless of
	// CatchUpEntries, but never beyond the database's durable index. LogBytesMax (default 256 MiB)
	// replaces it while a snapshot is being sent. Entries that every member has are truncated once
	// they reach a sixteenth of LogBytesKept, regardless of their number. Up to two entries that are
	// larger than these limits are kept for a member that lacks them.
	LogBytesKept, LogBytesMax uint64
	// LogDiskBytes, if not 0, is the disk space that the log may use. It caps LogBytesMax, and half of it
	// caps LogBytesKept. Two large entries can exceed it too.
	LogDiskBytes uint64
	// UncommittedBytesMax limits a leader's uncommitted entries (default 64 MiB). Further proposals
	// are dropped.
	UncommittedBytesMax uint64
	// CommitDelay is how long a leader may delay a commit notification to piggyback it on the next entries; 0
	// disables the delay. It delays apply on followers, never the leader's responses. A follower gets the
	// commit index immediately when it requests a read index or its Config.Eager returns true.
	CommitDelay time.Duration
	// Expects reports whether a proposal is imminent. While it returns true, a commit notification
	// is delayed by another CommitDelay, until the next tick at most. It must not block. Nil means
	// false.
	Expects func() bool
	// Eager reports whether a client is waiting for this node to apply entries. It is called for
	// each acknowledgement and must be fast. Nil means false.
	Eager func() bool
	// OffersSaveTime reports whether a leader should let these followers commit early; see DESIGN.md. It is called
	// for each sync and must be fast. Nil means false.
	OffersSaveTime func(followers []uint64) bool

	// AvoidDegraded makes the voters compare their latencies, and keeps one that is much slower than the
	// others from leading.
	AvoidDegraded bool
	// Priority makes a leader hand over to a healthy voter that has a higher one, unless TransferLeader chose that leader.
	Priority int64
	// CPU returns the CPU time of the process, divided by the number of CPUs that it may use. Nil means 0.
	CPU func() time.Duration
	// HealthChanged, if set, is called when the result of Node.Degraded has changed, or a stall in Node.MemberStatus has
	// begun or ended. It must not block.
	HealthChanged func()

	// Snapshot, Entries and HardState are the log's content at startup (zero for a new log). Entries
	// must follow Snapshot.Index without a gap.
	Snapshot  wal.SnapshotRecord
	Entries   []*raftpb.Entry
	HardState *raftpb.HardState
	// Applied, AppliedTerm and ConfState come from a single database transaction (zero for a new
	// database).
	Applied, AppliedTerm uint64
	ConfState            *raftpb.ConfState
	// Bootstrap lists the initial members of a new cluster and must be the same on each. It is
	// empty on restart and when joining. A peer's Context is passed to the Applier in the
	// membership change that adds it.
	Bootstrap []raft.Peer

	Log Log
	// OnSnapshotStep, if set, is called synchronously at each step of installing a received snapshot, and must
	// be fast. It is for tests: an error stops the node at that step. A process may exit at any step and
	// recovers at its next start.
	OnSnapshotStep func(step SnapshotStep) error
	// Logger logs events of interest to operators. Nil disables logging.
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Tick = cmp.Or(c.Tick, 100*time.Millisecond)
	c.ElectionTicks = cmp.Or(c.ElectionTicks, 10)
	c.SnapshotCount = cmp.Or(c.SnapshotCount, 10_000)
	c.CatchUpEntries = cmp.Or(c.CatchUpEntries, 5_000)
	c.LogBytesMax = cmp.Or(c.LogBytesMax, 256<<20)
	c.LogBytesKept = min(cmp.Or(c.LogBytesKept, DefaultLogBytesKept), c.LogBytesMax)
	if c.LogDiskBytes > 0 {
		c.LogBytesKept, c.LogBytesMax = min(c.LogBytesKept, c.LogDiskBytes/2), min(c.LogBytesMax, c.LogDiskBytes)
	}
	c.UncommittedBytesMax = cmp.Or(c.UncommittedBytesMax, 64<<20)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Now == nil {
		c.Now = clock.Boottime{}.Now
	}
	if c.CPU == nil {
		c.CPU = func() time.Duration { return 0 }
	}
	if c.OffersSaveTime == nil {
		c.OffersSaveTime = func([]uint64) bool { return false }
	}
	if c.HealthChanged == nil {
		c.HealthChanged = func() {}
	}
	c.ConfState = cmp.Or(c.ConfState, &raftpb.ConfState{})
	return c
}

func (c *Config) timing() timing.Model {
	return timing.Model{Heartbeat: c.Tick, Election: time.Duration(c.ElectionTicks) * c.Tick}
}

// check returns an error for a configuration that would make Raft panic.
func (c *Config) check() error {
	switch {
	case c.ID == 0 || raft.IsLocalMsgTarget(c.ID):
		return fmt.Errorf("member id %x is reserved", c.ID)
	case c.ElectionTicks < 2:
		return fmt.Errorf("election timeout is %d ticks: must be at least 2", c.ElectionTicks)
	case c.Tick < 0 || c.CommitDelay < 0:
		return errors.New("intervals must not be negative")
	case c.Log == nil:
		return errors.New("a log is required")
	}
	return c.checkStart()
}

// checkStart rejects a log and a database that are inconsistent with each other. A consistent index
// beyond the log, with no snapshot record for it, means that the log was lost or replaced, possibly
// along with votes and acknowledged entries.
func (c *Config) checkStart() error {
	first, last := c.Snapshot.Index+1, c.Snapshot.Index+uint64(len(c.Entries))
	refuse := func(format string, args ...any) error {
		return &StartError{Reason: fmt.Sprintf(format, args...), Applied: c.Applied, LogFirst: first, LogLast: last}
	}
	for i, e := range c.Entries {
		if e.GetIndex() != first+uint64(i) {
			return refuse("the log has entry %d where entry %d was expected", e.GetIndex(), first+uint64(i))
		}
	}
	switch {
	case c.Applied > last:
		return refuse("the database is ahead of the log, which has no snapshot record for it")
	case c.Applied < c.Snapshot.Index:
		return refuse("the database ends before the log begins, and no received snapshot fills the gap")
	case c.HardState.GetCommit() > last:
		return refuse("committed entry %d is missing from the log", c.HardState.GetCommit())
	case len(c.Bootstrap) > 0 && (last > 0 || !raft.IsEmptyHardState(c.HardState)):
		return refuse("cannot bootstrap a new cluster with a non-empty log")
	}
	term := c.Snapshot.Term
	if c.Applied > c.Snapshot.Index {
		term = c.Entries[c.Applied-first].GetTerm()
	}
	if c.AppliedTerm != 0 && term != c.AppliedTerm {
		return refuse("entry %d has term %d in the database but term %d in the log", c.Applied, c.AppliedTerm, term)
	}
	return nil
}
