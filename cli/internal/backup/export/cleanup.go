package export

import (
	"context"
	"errors"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

const (
	// cleanEvery is the longest time between prunes, and between sweeps.
	cleanEvery = 10 * time.Minute
	// abandonedAfter is how long a temporary file must be unchanged before it counts as left by a crash.
	abandonedAfter = time.Hour
)

// keepCleaning calls clean at once and then regularly, in its own goroutine, so that an upload that waits
// for free space does not hold it up. stop waits for the goroutine.
func (e *Exporter) keepCleaning(ctx context.Context, clean func(context.Context)) (stop func()) {
	interval := cleanEvery
	if e.Retention > 0 {
		interval = min(interval, max(e.Retention, e.FlushInterval))
	}
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for pause := time.Duration(0); clock.Pause(ctx, pause) == nil; pause = interval {
			clean(ctx)
		}
	}()
	return func() { cancel(); <-stopped }
}

// sweep removes the temporary files that crashes have left in the bucket.
func (e *Exporter) sweep(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, cleanEvery)
	defer cancel()
	cutoff := time.Now().Add(-abandonedAfter)
	// Without retention, the credentials need no right to delete.
	if err := e.Archive.Sweep(limited, cutoff); !errors.Is(err, bucket.ErrRefused) {
		e.report(ctx, "delete unfinished objects", err)
	}
}

// abortUploads discards the parts of all unfinished snapshot uploads, which S3 would keep and bill forever.
func (e *Exporter) abortUploads(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	if err := e.Archive.AbortUploads(limited); errors.Is(err, bucket.ErrRefused) {
		e.abortWarning.Do(func() {
			e.Logger.WarnContext(ctx, "the bucket keeps the parts of uploads that a crash has left: "+
				"allow s3:ListBucketMultipartUploads and s3:AbortMultipartUpload, or add a lifecycle rule for them")
		})
	} else {
		e.report(ctx, "abort unfinished multipart uploads", err)
	}
}

// prune applies the retention, and reports whether it deleted anything.
func (e *Exporter) prune(ctx context.Context) bool {
	if e.Retention == 0 {
		return false
	}
	limited, cancel := context.WithTimeout(ctx, cleanEvery) // the next prune deletes what is left
	defer cancel()
	deleted, err := e.Archive.Prune(limited, time.Now().Add(-e.Retention))
	rule := e.Archive.Bucket.VersionRule()
	if rule != "" { // the versions may be the user's protection, so they are not deleted
		e.versionsWarning.Do(func() {
			e.Logger.WarnContext(ctx, "the bucket is versioned, so retention frees no space unless a lifecycle rule "+
				"expires the noncurrent versions", "lifecycle_rule", rule)
		})
	}
	if deleted > 0 && rule != "" {
		e.Logger.InfoContext(ctx, "made expired objects noncurrent", "objects", deleted)
	} else if deleted > 0 {
		e.Logger.InfoContext(ctx, "deleted expired objects", "objects", deleted)
	}
	e.report(ctx, "delete expired objects", err)
	return deleted > 0
}

// probe checks that the bucket can be used. If not, it may be full, so probe applies the retention and
// tries again. It does not prune first, because a mistyped bucket must not lose another instance's objects.
func (e *Exporter) probe(ctx context.Context) error {
	err := e.Archive.Probe(ctx)
	if err != nil && e.Retention > 0 && e.holdsSource(ctx) && e.prune(ctx) {
		return e.Archive.Probe(ctx)
	}
	return err
}

// holdsSource reports whether the newest snapshot is known to be of the source's generation and history.
func (e *Exporter) holdsSource(ctx context.Context) bool {
	snapshots, err := e.Archive.Snapshots(ctx)
	if err != nil || len(snapshots) == 0 {
		return false
	}
	end, err := e.Archive.End(ctx, snapshots[len(snapshots)-1].Sequence)
	return err == nil && e.hasHistory(ctx, end)
}
