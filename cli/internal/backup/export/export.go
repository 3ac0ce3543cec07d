// Package export copies a cluster's history into an archive for as long as it runs.
//
// It keeps no local state: each start continues from the last segment in the bucket. An instance that
// finds its next segment taken becomes passive, and takes over once the log has stopped growing.
package export

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Settings are the operator's choices. All must be positive, except Retention.
type Settings struct {
	// FlushInterval is the time between segments while the cluster changes.
	FlushInterval    time.Duration
	SnapshotInterval time.Duration
	// Retention is how far back restores must stay possible. 0 keeps everything.
	Retention time.Duration
	// TakeoverTimeout is how long the log must not have grown before a passive instance takes over. The active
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

	// Each of these warnings is logged once.
	versionsWarning, abortWarning sync.Once
}

// Run exports until ctx ends, then stores the remaining changes and returns nil. It outlasts outages of
// the source and of the bucket. It returns an error if the settings or credentials are wrong.
func (e *Exporter) Run(ctx context.Context) error {
	defer e.keepCleaning(ctx, e.sweep)()
	err := e.retry(ctx, "write to the bucket", true, e.probe)
	for writer, quiet := rand.Uint64(), uint64(0); err == nil; {
		switch err = e.lead(ctx, writer, quiet); {
		case errors.Is(err, archive.ErrTaken):
			e.Logger.InfoContext(ctx, "another instance is writing to the bucket; standing by")
			fallthrough
		case errors.Is(err, errMustWait):
			quiet, err = e.awaitTakeover(ctx)
		}
	}
	if ctx.Err() != nil {
		return nil // the session has logged any changes that it could not store
	}
	return err
}

// errMustWait is returned by lead instead of starting a timeline in a log that may be growing, or from a stale standby.
var errMustWait = errors.New("this instance must not start a timeline yet")

// lead appends segments as the active instance until an error occurs. It starts a new timeline when the
// source's history no longer continues the stored one, but only after a segment of its own or after segment
// number quiet, at which the log has stopped growing. A clone or a mistyped bucket therefore does not
// displace a running backup. Only the backup of the source's own standby is displaced at once.
func (e *Exporter) lead(ctx context.Context, writer, quiet uint64) error {
	head, err := e.Source.Head(ctx)
	if err != nil {
		return err
	}
	at, err := e.locate(ctx)
	if err != nil {
		return err
	}
	located, problem := at.header.Sequence, "the backup cannot continue its timeline"
	at.displaces = at.broken == 0 && e.writtenByStandby(ctx, located)
	if at.displaces {
		at.broken, err = segment.Diverged, errStandbyWrites
	}
	if at.broken == 0 {
		if head.GetClusterId() != at.header.ClusterID {
			problem = "the bucket holds the backup of another cluster"
		}
		// A follower may deliver lease changes and progress before it has compared the last revision.
		err = e.confirm(ctx, &at)
		if at.broken = reasonOf(err); at.broken == 0 && err != nil {
			return err
		}
	}
	for {
		if at.broken != 0 && at.broken != segment.First {
			logger := e.Logger.With("timeline", at.header.Timeline, "last_revision", at.header.LastRevision, "reason", at.broken.String(), "error", err)
			if at.header.Sequence == located && located != quiet && !at.displaces {
				logger.WarnContext(ctx, problem+"; waiting until no instance writes to the bucket")
				return errMustWait
			}
			if stale, err := e.staleStandby(ctx, max(at.header.LastRevision, at.snapshot.Revision)); stale || err != nil {
				return cmp.Or(err, errMustWait)
			}
			logger.WarnContext(ctx, "the backup cannot continue its timeline and starts another")
		}
		at.header.Writer = writer
		s := newSession(e, at)
		if err = s.run(ctx); ctx.Err() != nil {
			return ctx.Err()
		}
		at = s.log.at
		if at.broken = reasonOf(err); at.broken == 0 {
			return err
		}
	}
}

// reasonOf returns the reason for a new timeline that err gives, or 0.
func reasonOf(err error) segment.Reason {
	switch {
	case errors.Is(err, follow.ErrCompacted):
		return segment.Compacted
	case errors.Is(err, follow.ErrDiverged):
		return segment.Diverged
	case errors.Is(err, errUnreadable):
		return segment.Damaged
	}
	return 0
}

// retry repeats an operation on the bucket until it succeeds or ctx ends. If starting is set, it also gives
// up on bucket.ErrRefused; after startup a refusal may be temporary, as when credentials are rotated.
func (e *Exporter) retry(ctx context.Context, action string, starting bool, attempt func(context.Context) error) error {
	backoff := clock.Backoff{First: 50 * time.Millisecond, Max: time.Second}
	warnings := rate.Sometimes{Interval: 10 * time.Second}
	for retries := 0; ; retries++ {
		err := attempt(ctx)
		if err == nil || ctx.Err() != nil || starting && errors.Is(err, bucket.ErrRefused) ||
			errors.Is(err, archive.ErrTaken) || errors.Is(err, replay.ErrNotOwner) ||
			errors.Is(err, segment.ErrKey) || errors.Is(err, segment.ErrVersion) {
			return err
		}
		warnings.Do(func() { e.Logger.WarnContext(ctx, "cannot "+action+"; retrying", "error", err) })
		e.Metrics.errors.Inc()
		if err := clock.Pause(ctx, backoff.Delay(retries)); err != nil {
			return err
		}
	}
}
