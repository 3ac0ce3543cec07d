package export

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/timing"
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
	// fencedAt is when the source was first seen to be fenced, or nil while it is not.
	fencedAt atomic.Pointer[time.Time]
	// alarmed is set if the source's alarms showed a fence at the time idleAt, when a heartbeat was last due.
	alarmed bool
	idleAt  time.Time
}

func newSession(e *Exporter, at position) *session {
	return &session{Exporter: e, log: &segmentLog{Exporter: e, at: at}, pending: newPending()}
}

// run follows the source until ctx ends or an error occurs. It stores what it has received in either
// case.
func (s *session) run(ctx context.Context) error {
	first, imported, err := s.download(ctx)
	if err != nil {
		return err
	}
	// Retention starts once the bucket is known to be this cluster's, and before a segment may wait for space.
	defer s.keepCleaning(ctx, func(ctx context.Context) { s.prune(ctx) })()
	if err := s.open(ctx, first, imported); err != nil {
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

// download returns the snapshot from which a new timeline starts, or nil if the last one can be continued. imported
// was read before the snapshot.
func (s *session) download(ctx context.Context) (first *follow.Snapshot, imported follow.Import, err error) {
	at := &s.log.at
	if at.broken == 0 {
		return nil, imported, nil
	}
	if imported, err = s.Source.Import(ctx); err != nil {
		return nil, imported, err
	}
	if first, err = s.Source.Download(ctx, s.Reporter); err != nil {
		return nil, imported, err
	}
	if at.broken == segment.Compacted && first.Bumped && first.CompactRevision > at.header.LastRevision {
		at.broken = segment.Diverged
	}
	if err := s.checkOwner(ctx, first); err != nil {
		return nil, imported, errors.Join(err, first.File.Close())
	}
	return first, imported, nil
}

// open begins a timeline with the snapshot first, or continues the last one if that is nil.
func (s *session) open(ctx context.Context, first *follow.Snapshot, imported follow.Import) error {
	at := &s.log.at
	reason := at.broken
	if first == nil {
		s.Logger.InfoContext(ctx, "continuing the backup", "timeline", at.header.Timeline, "revision", at.header.LastRevision)
		if at.snapshot.Timeline == at.header.Timeline {
			s.Metrics.snapshotStored(at.snapshot.Time)
			s.Metrics.covered(at.header.LastRevision, time.Unix(0, at.header.Time))
		}
		return nil
	}
	if err := s.log.begin(ctx, first, imported); err != nil {
		return errors.Join(err, first.File.Close())
	}
	if reason != segment.First {
		s.Metrics.lastGap.SetToCurrentTime()
	}
	s.Logger.InfoContext(ctx, "started a timeline", "timeline", at.header.Timeline, "revision", first.Revision, "reason", reason.String())
	return nil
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
	// An empty segment, or heartbeat, shows that this instance is alive and that nothing changed until its time. It
	// needs a fresh progress record, so an instance that has lost the source lets a passive instance take over.
	fresh := c.progress.Time.After(s.log.polled)
	interval := s.TakeoverTimeout / heartbeatsPerTimeout
	idle := fresh && (last || time.Since(s.idleAt) >= interval && (s.alarmed || time.Since(s.log.appended) >= interval))
	if idle && (!last || len(c.records) == 0) { // etcd shows a fence only among its alarms
		s.idleAt = time.Now()
		s.alarmed = !c.progress.Fenced && s.sourceFenced(ctx, timing.T)
	}
	// A fenced source gets one last heartbeat at most, so that the backup of the new primary can take over.
	fenced := c.progress.Fenced || s.alarmed
	heartbeat := idle && !s.alarmed && (!fenced || c.progress.Complete().UnixNano() > s.log.at.header.Time)
	var err error
	if len(c.records) > 0 || heartbeat || fresh && s.log.stateDue.Load() {
		err = s.log.append(ctx, c)
	} else if idle && !last && errors.Is(s.log.checkNotOvertaken(ctx, s.log.at.header.Sequence), archive.ErrTaken) {
		err = archive.ErrTaken
	}
	if err == nil {
		s.reportProgress(ctx, c.progress, fenced)
	}
	return err
}

// reportProgress updates the metrics after a flush. The lag grows while the source is fenced, because the backup
// lacks the writes to the cluster that has replaced it.
func (s *session) reportProgress(ctx context.Context, progress follow.Record, fenced bool) {
	if !fenced {
		s.fencedAt.Store(nil)
		s.log.covered(progress.Time)
		return
	}
	if s.fencedAt.CompareAndSwap(nil, new(time.Now())) {
		s.Logger.WarnContext(ctx, "the cluster is fenced by a promotion or a migration, so later times cannot be "+
			"restored from this backup: back up the new primary")
	}
	s.Metrics.active.Set(0)
	if progress.Fenced {
		s.log.covered(progress.Complete())
	}
}
