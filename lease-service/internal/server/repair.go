package server

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/sequencer"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// gapTimeout is how long to wait for a missing change before repairing the gap.
	gapTimeout = timing.T * 15 / 100
	// repairRetry is the time from the start of one repair to the next.
	repairRetry = 100 * time.Millisecond
	// pageMax is the number of leases per table page.
	pageMax     = 10_000
	pageTimeout = 2 * timing.T
)

// runRepairs reads the lease table at startup and then fills gaps in the feed until the context
// ends. It fetches missing changes from a node's memory, and reads the table again only if that
// fails. It sleeps while nothing is missing.
func (s *Service) runRepairs(ctx context.Context) error {
	timer := s.cfg.Clock.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C():
		case <-s.fixNow:
		case <-ctx.Done():
			return nil
		}
		switch wait, behind := s.untilRepair(); {
		case !behind:
			timer.Stop()
		case wait > 0:
			timer.Reset(wait)
		default:
			timer.Reset(repairRetry)
			s.repair(ctx)
		}
	}
}

func (s *Service) repair(ctx context.Context) {
	// Afterwards, reopen the direct feed stream from a node, if there is one, because it has skipped changes.
	defer s.feed.Reopen()
	if position := s.position(); position != nil {
		head := s.head()
		err := s.fetch(ctx, *position, head)
		if reached := s.position(); ctx.Err() != nil || reached != nil && *reached >= head {
			return
		}
		s.cfg.Logger.DebugContext(ctx, "failed to fetch missing lease changes", "error", err)
	}
	err := s.readTable(ctx)
	if err == nil {
		s.cfg.Metrics.tables.WithLabelValues("read").Inc()
	} else if ctx.Err() == nil {
		s.cfg.Metrics.tables.WithLabelValues("failed").Inc()
		s.cfg.Logger.DebugContext(ctx, "failed to read the lease table", "error", err)
	}
}

// untilRepair reports whether the table or a change is missing, and how much longer to wait for the feed.
func (s *Service) untilRepair() (wait time.Duration, behind bool) {
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.followedLocked(now)
	if _, loaded := s.follower.Position(); !loaded {
		return 0, true
	}
	return s.behindSince + s.wait(gapTimeout) - now, s.behind
}

// readTable reads and applies the whole table.
func (s *Service) readTable(ctx context.Context) error {
	if s.position() == nil {
		// Learn the current sequence first, because a member that has just restarted may have a
		// stale table.
		now, err := s.consensus.read(ctx, nil)
		if err != nil {
			return err
		}
		s.mu.Lock()
		s.follower.NoteHead(now.GetSequence())
		s.mu.Unlock()
	}
	s.mu.Lock()
	build, least := s.follower.Begin(), s.follower.Head()
	s.mu.Unlock()
	for !build.Done() {
		page, err := s.consensus.readPage(ctx, build.After(), least)
		if err != nil {
			s.mu.Lock()
			s.follower.Abandon()
			s.mu.Unlock()
			return err
		}
		build.Add(page)
	}
	if from, to := build.Span(); from < to { // the feed may be a moment behind the last page
		if err := s.fetch(ctx, from, to); err != nil {
			s.cfg.Logger.DebugContext(ctx, "failed to fetch lease changes between table pages", "error", err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Clock.Now() // under the lock, so that it is not earlier than an acknowledged keepalive
	table, changes, ok := s.follower.Finish()
	if table != nil {
		s.take(now, table)
	}
	s.applyLocked(now, changes)
	s.followedLocked(now)
	if !ok {
		return fmt.Errorf("server: cannot merge the pages of the lease table: changes made between the page reads are missing")
	}
	return nil
}

// take passes a table to the core. The caller holds the lock.
func (s *Service) take(now time.Duration, table *sequencer.Table) {
	select {
	case <-s.loaded:
	default:
		close(s.loaded)
	}
	epoch := s.core.Epoch()
	events := s.core.Load(now, table)
	s.announceLocked(events)
	if s.core.Epoch() != epoch {
		await.Notify(s.beatNow)
	}
	s.cfg.Logger.Debug("lease table read", "sequence", table.Sequence, "leases", s.core.Known(), "owned", s.core.Owned(), "epoch", s.core.Epoch(),
		"memory_bytes", s.core.Bytes())
	s.changedLocked()
}
