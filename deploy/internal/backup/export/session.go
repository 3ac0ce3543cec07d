package export

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/deploy/internal/backup/segment"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/services/timing"
)

// At shutdown, the last changes get syncTimeout to arrive and until stopTimeout to be stored.
const syncTimeout, stopTimeout = 3 * timing.T, 8 * timing.T

// However far the source is, those waits end after syncMax and stopMax, so that an Exporter stops within StopWithin.
// Supervisors usually allow 30 s.
const (
	syncMax    = 16 * time.Second
	stopMax    = 24 * time.Second
	StopWithin = 27 * time.Second
)

// session appends the source's changes to one timeline (a stretch of history without gaps).
type session struct {
	*Exporter
	log      *segmentLog
	pending  *pending
	follower *follow.Follower
	// fenced is set if the source was fenced at the last flush.
	fenced bool
}

func newSession(e *Exporter, at position) *session {
	return &session{Exporter: e, log: &segmentLog{Exporter: e, at: at}, pending: newPending()}
}

// run follows the source until ctx ends or an error occurs. It stores what it has received in either
// case.
func (s *session) run(ctx context.Context) error {
	defer s.keepCleaning(ctx, func(ctx context.Context) { s.prune(ctx) })()
	first, err := s.open(ctx)
	if err != nil {
		return err
	}
	storing, stopStoring := context.WithCancel(context.WithoutCancel(ctx))
	defer stopStoring()
	following, stopFollowing := context.WithCancel(storing)
	defer stopFollowing()
	s.follower = follow.New(s.Source, s.log.at.state, follow.Options{Complete: time.Unix(0, s.log.at.header.Time), Confirm: s.confirmResumed})
	s.Metrics.follower.Store(s.follower)
	defer context.AfterFunc(ctx, func() {
		time.AfterFunc(min(s.Source.Client.Wait(stopTimeout), stopMax), stopStoring)
		syncing, cancel := context.WithTimeout(following, min(s.Source.Client.Wait(syncTimeout), syncMax))
		defer cancel()
		_, _ = s.follower.Sync(syncing) // on failure, the next start copies the remaining changes
		stopFollowing()
	})()

	var tasks sync.WaitGroup
	var followErr, maintainErr error
	followed, begun := make(chan struct{}), s.log.at.header
	tasks.Go(func() {
		defer close(followed)
		followErr = s.follower.Run(following, func(r follow.Record) error { return s.pending.add(following, r) })
	})
	tasks.Go(func() {
		if first != nil { // a timeline cannot be restored without a snapshot, so shutdown waits for it
			s.report(storing, "store a snapshot", s.storeSnapshot(storing, first, begun))
		}
		maintainErr = s.maintain(following)
		stopFollowing()
	})
	err = s.flushUntil(storing, followed)
	stopFollowing()
	tasks.Wait()
	if ctx.Err() != nil && err != nil {
		s.Logger.WarnContext(storing, "stopped before the last changes were stored", "last_revision", s.log.at.header.LastRevision, "error", err)
	}
	return cmp.Or(err, maintainErr, followErr)
}

// open begins a new timeline if the last one cannot be continued, and returns the downloaded snapshot from
// which it starts. Otherwise it returns nil.
func (s *session) open(ctx context.Context) (*follow.Snapshot, error) {
	at := &s.log.at
	reason := at.broken
	if reason == 0 {
		s.Logger.InfoContext(ctx, "continuing the backup", "timeline", at.header.Timeline, "revision", at.header.LastRevision)
		if at.snapshot.Timeline == at.header.Timeline {
			s.Metrics.snapshotStored(at.snapshot.Time)
			s.Metrics.covered(at.header.LastRevision, time.Unix(0, at.header.Time))
		}
		return nil, nil
	}
	imported, err := s.Source.Import(ctx)
	if err != nil {
		return nil, err
	}
	first, err := s.Source.Download(ctx, s.Reporter)
	if err != nil {
		return nil, err
	}
	if err := s.checkOwner(ctx, first); err != nil {
		return nil, errors.Join(err, first.File.Close())
	}
	if reason == segment.Compacted && first.Bumped && first.CompactRevision > at.header.LastRevision {
		reason, at.broken = segment.Diverged, segment.Diverged
	}
	if err := s.log.begin(ctx, first, imported); err != nil {
		return nil, errors.Join(err, first.File.Close())
	}
	if reason != segment.First {
		s.Metrics.lastGap.SetToCurrentTime()
	}
	s.Logger.InfoContext(ctx, "started a timeline", "timeline", at.header.Timeline, "revision", first.Revision, "reason", reason.String())
	return first, nil
}

// flushUntil stores the pending changes regularly, and a last time once followed is closed.
func (s *session) flushUntil(ctx context.Context, followed <-chan struct{}) error {
	ticker := time.NewTicker(s.FlushInterval)
	defer ticker.Stop()
	for last := false; !last; {
		select {
		case <-ticker.C:
		case <-s.pending.full:
		case <-followed:
			last = true
		}
		if err := s.flush(ctx, last); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) flush(ctx context.Context, last bool) error {
	const heartbeatsPerTimeout = 3
	c := s.pending.take()
	// An empty segment shows that this instance is alive and that nothing changed until its time. It needs
	// a fresh progress record, so an instance that has lost the source lets a passive instance take over.
	heartbeat := c.progress.Time.After(s.log.polled) &&
		(last || s.log.stateDue.Load() || time.Since(s.log.appended) >= s.TakeoverTimeout/heartbeatsPerTimeout)
	if len(c.records) > 0 || heartbeat {
		if err := s.log.append(ctx, c); err != nil {
			return err
		}
	}
	s.reportProgress(ctx, c.progress)
	return nil
}

// reportProgress updates the metrics after a flush. The lag grows while the source is fenced, because the backup
// lacks the writes to the cluster that has replaced it.
func (s *session) reportProgress(ctx context.Context, progress follow.Record) {
	if progress.Fenced && !s.fenced {
		s.Logger.WarnContext(ctx, "the cluster is fenced by a promotion or a migration, so later times cannot be "+
			"restored from this backup: back up the new primary")
	}
	s.fenced = progress.Fenced
	if s.fenced {
		s.log.covered(progress.Complete())
	} else {
		s.log.covered(progress.Time)
	}
}
