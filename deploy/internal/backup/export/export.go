// Package export copies a cluster's history into an archive for as long as it runs.
//
// It keeps no local state: each start continues from the last segment in the bucket. An instance that
// finds its next segment taken stands by, and takes over once the log has stopped growing.
package export

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/holdfastdb/holdfast/deploy/internal/backup/archive"
	"github.com/holdfastdb/holdfast/deploy/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/deploy/internal/backup/segment"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/deploy/internal/progress"
	"github.com/holdfastdb/holdfast/services/clock"
)

// Settings are the operator's choices. All must be positive, except Retention.
type Settings struct {
	// FlushInterval is the time between segments while the cluster changes.
	FlushInterval    time.Duration
	SnapshotInterval time.Duration
	// Retention is how far back restores must stay possible. 0 keeps everything.
	Retention time.Duration
	// TakeoverTimeout is how long the log must not have grown before a standby takes over. The active
	// instance writes three segments in that time even if nothing changes.
	TakeoverTimeout time.Duration
}

// Exporter is one instance of the backup.
type Exporter struct {
	Settings
	Archive  *archive.Archive
	Source   *follow.Source
	Logger   *slog.Logger
	Reporter *progress.Reporter
	Metrics  *Metrics
}

// Run exports until ctx ends, then stores the remaining changes and returns nil. It outlasts outages of
// the source and of the bucket. It returns an error if the settings or credentials are wrong.
func (e *Exporter) Run(ctx context.Context) error {
	err := e.retry(ctx, "write to the bucket", true, e.Archive.CheckExclusive)
	for writer := rand.Uint64(); err == nil; {
		if err = e.lead(ctx, writer); errors.Is(err, archive.ErrTaken) {
			e.Logger.InfoContext(ctx, "another instance is writing to the bucket; standing by")
			err = e.standBy(ctx)
		}
	}
	if ctx.Err() != nil {
		return nil //nolint:nilerr // the session has logged any changes that it could not store
	}
	return err
}

// lead appends segments as the active instance until an error occurs. It starts a new timeline whenever the
// source's history no longer continues the stored one.
func (e *Exporter) lead(ctx context.Context, writer uint64) error {
	head, err := e.Source.Head(ctx)
	if err != nil {
		return err
	}
	e.Metrics.clusterID.Store(head.GetClusterId())
	at, err := e.locate(ctx)
	if err != nil {
		return err
	}
	if at.broken == 0 && head.GetClusterId() != at.header.ClusterID {
		// A mistyped bucket must not displace the backup of another cluster.
		e.Logger.WarnContext(ctx, "the bucket holds the backup of another cluster; waiting until no instance writes to it")
		if err := e.standBy(ctx); err != nil {
			return err
		}
		if at, err = e.locate(ctx); err != nil {
			return err
		}
	}
	for {
		at.header.Writer = writer
		s := newSession(e, at)
		err := s.run(ctx)
		switch at = s.log.at; {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, follow.ErrCompacted):
			at.broken = segment.Compacted
		case errors.Is(err, follow.ErrDiverged):
			at.broken = segment.Diverged
		default:
			return err
		}
		e.Logger.WarnContext(ctx, "the backup cannot continue its timeline and starts another",
			"timeline", at.header.Timeline, "last_revision", at.header.LastRevision, "error", err)
	}
}

// standBy returns once the log has not grown for the takeover timeout.
func (e *Exporter) standBy(ctx context.Context) error {
	const checksPerTimeout = 10
	e.Metrics.active.Set(0)
	var last uint64
	for changed := time.Now(); time.Since(changed) < e.TakeoverTimeout; {
		if err := clock.Pause(ctx, e.TakeoverTimeout/checksPerTimeout); err != nil {
			return err
		}
		err := e.retry(ctx, "read the bucket", false, func(ctx context.Context) error {
			latest, err := e.observe(ctx, last)
			if err != nil || latest > last {
				last, changed = max(last, latest), time.Now()
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	e.Logger.InfoContext(ctx, "no other instance is writing to the bucket; taking over")
	return nil
}

// observe returns the number of the last segment, searching from segment number known on. If another instance
// is backing up this source, its progress counts in the metrics.
func (e *Exporter) observe(ctx context.Context, known uint64) (uint64, error) {
	snapshots, err := e.Archive.Snapshots(ctx)
	if err != nil {
		return 0, err
	}
	newest := newestOf(snapshots)
	last, err := e.Archive.Last(ctx, max(known, newest.Sequence))
	if err != nil || last <= known {
		return last, err
	}
	header, _, err := e.Archive.Header(ctx, last)
	if err == nil && header.ClusterID == e.Metrics.clusterID.Load() && header.Timeline == newest.Timeline {
		e.Metrics.snapshotStored(newest.Time)
		e.Metrics.covered(header.LastRevision, time.Unix(0, header.Time))
	}
	if archive.IsFault(err) {
		err = nil
	}
	return last, err
}

func newestOf(snapshots []archive.Snapshot) archive.Snapshot {
	if len(snapshots) == 0 {
		return archive.Snapshot{}
	}
	return snapshots[len(snapshots)-1]
}

// retry repeats an operation on the bucket until it succeeds or ctx ends. If starting is set, it also gives
// up on bucket.ErrRefused; after startup a refusal may be temporary, as when credentials are rotated.
func (e *Exporter) retry(ctx context.Context, action string, starting bool, attempt func(context.Context) error) error {
	const pauseFirst, pauseMax, warnEvery = 50 * time.Millisecond, time.Second, 10 * time.Second
	var warned time.Time
	for pause := pauseFirst; ; pause = min(2*pause, pauseMax) {
		err := attempt(ctx)
		switch {
		case err == nil, ctx.Err() != nil, starting && errors.Is(err, bucket.ErrRefused),
			errors.Is(err, archive.ErrTaken), errors.Is(err, segment.ErrKey), errors.Is(err, segment.ErrVersion):
			return err
		case time.Since(warned) >= warnEvery:
			e.Logger.WarnContext(ctx, "cannot "+action+"; retrying", "error", err)
			warned = time.Now()
		}
		e.Metrics.errors.Inc()
		if err := clock.Pause(ctx, pause); err != nil {
			return err
		}
	}
}
