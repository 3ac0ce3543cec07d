package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// confirm returns nil if the source continues the stored history, and then records the source's generation in
// at. A restored cluster can have the same cluster ID, revision and last change, so this takes equal contents
// unless a member has run throughout. Errors for which reasonOf is 0 are permanent.
func (e *Exporter) confirm(ctx context.Context, at *position) error {
	_, err := e.check(ctx, at.state)
	if errors.Is(err, context.DeadlineExceeded) { // the comparisons below wait for the source
		err = nil
	} else if err != nil && !errors.Is(err, follow.ErrCompacted) {
		return err
	}
	compacted := err
	continues, err := e.Source.Continues(ctx, at.state.Generation, time.Unix(0, at.header.Time))
	if continues || err != nil {
		return cmp.Or(err, compacted)
	}
	generation, err := e.Source.Generation(ctx)
	if err := cmp.Or(err, e.confirmContents(ctx, at.header), compacted); err != nil {
		return err
	}
	at.state.Generation = generation
	return nil
}

// checkTimeout limits the calls that compare the source's history with the backup.
const checkTimeout = 10 * timing.T

// check is Source.Check with a timeout.
func (e *Exporter) check(ctx context.Context, state follow.State) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, e.Source.Client.Wait(checkTimeout))
	defer cancel()
	return e.Source.Check(ctx, state)
}

// hasHistory reports whether the source is known to have the cluster ID and generation of the end of a segment, and its
// revision unless that is compacted.
func (e *Exporter) hasHistory(ctx context.Context, end follow.State) bool {
	if _, err := e.check(ctx, end); err != nil && !errors.Is(err, follow.ErrCompacted) {
		return false
	}
	generation, err := e.Source.Generation(ctx)
	return err == nil && follow.State{Generation: generation}.GenerationNumber() == end.GenerationNumber()
}

// confirmContents compares a new snapshot of the source with the backup as of a stored segment.
func (e *Exporter) confirmContents(ctx context.Context, last segment.Header) error {
	return connect.Retry(ctx, e.Logger, "compare the source with the backup", func() error {
		if _, err := e.Source.Check(ctx, follow.State{ClusterID: last.ClusterID, Revision: last.LastRevision}); err != nil {
			return err
		}
		snapshot, err := e.Source.Download(ctx, e.Reporter)
		if err != nil {
			return err
		}
		defer snapshot.File.Close()
		if snapshot.Revision < last.LastRevision {
			e.Source.Client.Reset()
			return status.Error(codes.Aborted, "the snapshot came from a member that lags")
		}
		err = e.compare(ctx, replay.Comparison{Snapshot: snapshot, Revision: last.LastRevision, Last: last, Older: true})
		if err == nil && snapshot.CompactRevision > last.LastRevision {
			return fmt.Errorf("%w: the copy is at revision %d and the source compacted at %d", follow.ErrCompacted, last.LastRevision, snapshot.CompactRevision)
		}
		return err
	})
}

// compare runs a comparison until it has a result: nil, follow.ErrDiverged, or errUnreadable.
func (e *Exporter) compare(ctx context.Context, c replay.Comparison) (result error) {
	c.TempDir = e.Source.TempDir
	replayer := &replay.Replayer{Archive: e.Archive, Logger: e.Logger, Reporter: e.Reporter}
	err := e.retry(ctx, "compare the backup with a snapshot", false, func(ctx context.Context) error {
		switch err := replayer.CompareSnapshot(ctx, c); {
		case errors.Is(err, follow.ErrDiverged):
			result = err
		case archive.IsFault(err), errors.Is(err, segment.ErrKey), errors.Is(err, segment.ErrVersion):
			result = fmt.Errorf("%w: %s", errUnreadable, err.Error())
		case !errors.Is(err, archive.ErrEmpty): // nothing is restorable yet, so nothing can be wrong
			return err
		}
		return nil
	})
	return cmp.Or(err, result)
}

// checkOwner returns an error if a snapshot must not begin a timeline, because the bucket belongs to an
// unrelated cluster. Retention would delete that cluster's backup. The active instance takes over
// nothing: the cluster at its endpoints was replaced.
func (s *session) checkOwner(ctx context.Context, first *follow.Snapshot) error {
	at := s.log.at
	if at.own || at.broken == segment.First {
		return nil
	}
	origin, err := s.Source.Origin(ctx, first)
	stored := at.state.GenerationNumber()
	if err != nil || origin.Includes(stored) {
		return err
	}
	// After a compaction, confirm has found nothing that contradicts the backup. Without a generation that must
	// suffice, because the cluster in the bucket may have replaced every key.
	if at.broken == segment.Compacted && stored == 0 && !origin.BeganEmpty {
		return nil
	}
	replayer := &replay.Replayer{Archive: s.Archive, Logger: s.Logger, Reporter: s.Reporter}
	takeover := replay.Takeover{Snapshot: first, Origin: origin, TempDir: s.Source.TempDir}
	if at.displaces {
		takeover.StandbyTimeline = at.header.Timeline
	}
	return s.retry(ctx, "compare the backup with a snapshot", false, func(ctx context.Context) error {
		return replayer.CheckOwner(ctx, takeover)
	})
}

// errUnreadable means that a missing or damaged object prevents a comparison.
var errUnreadable = errors.New("the backup cannot be replayed")

// confirmResumed is confirmContents for a running session, whose watch has broken after a revision.
func (s *session) confirmResumed(ctx context.Context, revision int64) error {
	last, err := s.awaitRevision(ctx, revision)
	if err != nil {
		return err
	}
	return s.confirmContents(ctx, last)
}

// awaitRevision returns the last header once the stored segments reach the revision.
func (s *session) awaitRevision(ctx context.Context, revision int64) (segment.Header, error) {
	for {
		if header, _, _ := s.log.end(); header.LastRevision >= revision {
			return header, nil
		}
		if err := clock.Pause(ctx, s.FlushInterval/2); err != nil {
			return segment.Header{}, err
		}
	}
}
