package export

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// passive observes a log that another instance may be extending.
type passive struct {
	*Exporter
	// end has the cluster ID, generation, revision and digest that were last read from the log, in timeline.
	end      follow.State
	timeline uint32
	// due is the source's revision when progress last counted. The log must reach it to count again, so
	// that the empty segments of an idle clone do not pass for progress.
	due int64
	// dueAt is when due was read.
	dueAt time.Time
	// stored is the last revision in the log or in its newest snapshot, whichever is higher.
	stored              int64
	warned, warnedStale bool
}

// awaitTakeover returns the last segment once the log has not grown for the takeover timeout, and the source is fit
// to take over. It returns 0 without waiting any longer if the log is being written by the backup of the source's
// standby.
func (e *Exporter) awaitTakeover(ctx context.Context) (last uint64, _ error) {
	const checksPerTimeout = 10
	e.Metrics.active.Set(0)
	e.Metrics.setProblem(nil) // the active instance checks the bucket
	s := &passive{Exporter: e}
	for changed := time.Now(); time.Since(changed) < e.TakeoverTimeout || s.sourceUnfit(ctx); {
		if err := clock.Pause(ctx, e.TakeoverTimeout/checksPerTimeout); err != nil {
			return 0, err
		}
		known := last
		err := e.retry(ctx, "read the bucket", false, func(ctx context.Context) error {
			latest, err := s.observe(ctx, last)
			if err != nil || latest > last {
				last, changed = max(last, latest), time.Now()
			}
			return err
		})
		if err != nil || last > known && e.writtenByStandby(ctx, last) {
			return 0, err
		}
	}
	e.Logger.InfoContext(ctx, "no other instance is writing to the bucket; taking over")
	return last, nil
}

// sourceUnfit reports whether the source is known to be a stale standby, or to be fenced, in which case the bucket
// may have passed to the cluster that has replaced it.
func (s *passive) sourceUnfit(ctx context.Context) bool {
	limited, cancel := context.WithTimeout(ctx, s.Source.Client.Wait(checkTimeout))
	defer cancel()
	stale, _ := s.staleStandby(limited, s.stored) // lead asks again, and reports the error
	if stale && !s.warnedStale {
		s.Logger.WarnContext(ctx, "no instance writes to the bucket, but this cluster is a standby that is behind "+
			"the backup; waiting until it has caught up or is promoted", "last_revision", s.stored)
	}
	s.warnedStale = stale
	return stale || s.sourceFenced(ctx, checkTimeout)
}

// observe returns the number of the last segment, searching from segment number known on. If another instance
// is backing up this source, its progress counts in the metrics.
func (s *passive) observe(ctx context.Context, known uint64) (uint64, error) {
	newest, last, err := s.Archive.Tail(ctx, known)
	if err != nil || last <= known {
		return last, err
	}
	header, _, err := s.Archive.Header(ctx, last)
	s.stored = max(header.LastRevision, newest.Revision)
	if err == nil {
		err = s.readEnd(ctx, header)
	}
	reached := s.dueAt
	if err == nil && header.Timeline == newest.Timeline && s.matchesSource(ctx) {
		s.Metrics.snapshotStored(newest.Time)
		if !s.sourceImports(ctx) { // otherwise the header's time includes the lag of the source itself
			reached = time.Unix(0, header.Time)
		}
		s.Metrics.covered(header.LastRevision, reached)
	}
	if archive.IsFault(err) {
		err = nil
	}
	return last, err
}

// sourceFenced reports whether the source is known to be fenced. An error counts as no.
func (e *Exporter) sourceFenced(ctx context.Context, timeout timing.Wait) bool {
	ctx, cancel := context.WithTimeout(ctx, e.Source.Client.Wait(timeout))
	defer cancel()
	fenced, _ := e.Source.Fenced(ctx)
	return fenced
}

// sourceImports reports whether the source is known to be a standby or the target of a migration.
func (s *passive) sourceImports(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, s.Source.Client.Wait(checkTimeout))
	defer cancel()
	imported, err := s.Source.Import(ctx)
	return err == nil && imported.Active()
}

// readEnd advances s.end to the segment. The digest is not in the header, which is never encrypted.
func (s *passive) readEnd(ctx context.Context, header segment.Header) error {
	if s.timeline == header.Timeline && s.end.Revision == header.LastRevision {
		return nil
	}
	end, err := s.Archive.End(ctx, header.Sequence)
	if err == nil {
		s.timeline, s.end = header.Timeline, end
	}
	return err
}

// matchesSource reports whether the log has the source's history and is keeping up with it.
func (s *passive) matchesSource(ctx context.Context) bool {
	if s.end.Revision < s.due {
		return false
	}
	began := time.Now()
	head, err := s.check(ctx, s.end)
	if err == nil && s.end.Generation != nil {
		limited, cancel := context.WithTimeout(ctx, s.Source.Client.Wait(checkTimeout))
		defer cancel()
		_, err = s.Source.Continues(limited, s.end.Generation, time.Time{})
	}
	if err == nil {
		s.due = head
		s.dueAt = began
	} else if !s.warned && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "not counting the progress in the bucket, which cannot be matched with this cluster", "error", err)
	}
	s.warned = err != nil
	return err == nil
}
