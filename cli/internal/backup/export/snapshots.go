package export

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/host"
)

const (
	// snapshotAfterBytes is the amount of changes that makes a snapshot due early, unless the last
	// snapshot was larger. It limits the time of a restore and the size of its file.
	snapshotAfterBytes = 512 << 20
	// retryAfter is the pause after a failed snapshot.
	retryAfter = 30 * time.Second
)

// maintain takes snapshots, and replaces one that the bucket has lost, until ctx ends. It returns
// follow.ErrDiverged if a snapshot contradicts the backup, and otherwise nil.
func (s *session) maintain(ctx context.Context) error {
	var checked time.Time
	check := &checker{session: s}
	aborted := false // no snapshot upload has been left unfinished since
	started, _, _ := s.log.end()
	for pause := time.Duration(0); clock.Pause(ctx, pause) == nil; {
		pause = min(s.FlushInterval, s.SnapshotInterval, checkEvery)
		if time.Since(checked) >= checkEvery {
			checked = time.Now()
			check.run(ctx)
		}
		header, newest, changedBytes := s.log.end()
		// After a segment of its own this instance is the writer, and its uploads run in this goroutine.
		if !aborted && header.Sequence > started.Sequence {
			aborted = true
			s.abortUploads(ctx)
		}
		// A fenced source needs no second snapshot, whose segment would keep the bucket from the new primary.
		fenced := s.fencedAt.Load()
		due := time.Since(newest.Time) >= s.SnapshotInterval && (fenced == nil || newest.Time.Before(*fenced))
		if due || newest.Timeline != header.Timeline || changedBytes >= max(snapshotAfterBytes, newest.Size) {
			aborted = false // a retry may leave one
			if err := s.takeSnapshot(ctx); errors.Is(err, follow.ErrDiverged) {
				return err
			} else if !s.report(ctx, "store a snapshot", err) {
				pause = min(retryAfter, s.SnapshotInterval)
			}
		}
	}
	return nil
}

// report logs and counts the failure of a task that will be repeated. It returns whether err is nil.
func (e *Exporter) report(ctx context.Context, action string, err error) bool {
	if err != nil && ctx.Err() == nil && !errors.Is(err, follow.ErrStopped) {
		e.Metrics.errors.Inc()
		e.Logger.ErrorContext(ctx, "cannot "+action, "error", err)
	}
	return err == nil
}

// takeSnapshot stores a segment with a state and then a snapshot, whose replay needs no earlier segment.
func (s *session) takeSnapshot(ctx context.Context) error {
	before, err := s.log.awaitState(ctx)
	if err != nil {
		return err
	}
	snapshot, err := s.Source.Download(ctx, s.Reporter)
	if err != nil {
		return err
	}
	if err := s.checkSnapshot(ctx, snapshot, before); err != nil {
		return errors.Join(err, snapshot.File.Close())
	}
	return s.storeSnapshot(ctx, snapshot, before)
}

// checkSnapshot waits until the stored segments reach the snapshot's revision, and compares their replay with it.
func (s *session) checkSnapshot(ctx context.Context, snapshot *follow.Snapshot, before segment.Header) error {
	revision, err := s.follower.Sync(ctx)
	if err != nil {
		return err
	}
	if snapshot.ClusterID != before.ClusterID || snapshot.Revision < before.LastRevision || snapshot.Revision > revision {
		s.Source.Client.Reset()
		return fmt.Errorf("the member sent a snapshot at revision %d of cluster %x, but the backup was between revisions %d and %d of cluster %x",
			snapshot.Revision, snapshot.ClusterID, before.LastRevision, revision, before.ClusterID)
	}
	last, err := s.awaitRevision(ctx, snapshot.Revision)
	if _, newest, _ := s.log.end(); err != nil || newest.Timeline != last.Timeline {
		return err
	}
	err = s.compare(ctx, replay.Comparison{Snapshot: snapshot, Revision: snapshot.Revision, Last: last})
	if errors.Is(err, errUnreadable) { // restores need this snapshot all the more
		s.report(ctx, "compare the snapshot with the backup", err)
		return nil
	}
	return err
}

// storeSnapshot uploads a snapshot and removes its file. before is the header of a segment that is no newer
// than the snapshot; it determines where a replay starts.
func (s *session) storeSnapshot(ctx context.Context, snapshot *follow.Snapshot, before segment.Header) error {
	encoded, err := s.encodeSnapshot(snapshot)
	if err != nil {
		return err
	}
	defer encoded.Close()
	stored := archive.Snapshot{Sequence: before.StateSequence, Timeline: before.Timeline, Revision: snapshot.Revision, Time: snapshot.Time}
	if stored.Size, err = encoded.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	err = s.retry(ctx, "store a snapshot", false, func(ctx context.Context) error {
		return s.Archive.Bucket.Upload(ctx, stored.Name(), encoded)
	})
	if err != nil {
		return err
	}
	s.log.snapshotStored(stored)
	s.Metrics.storedBytes.Add(float64(stored.Size))
	s.Logger.InfoContext(ctx, "stored a snapshot", "name", stored.Name(), "revision", stored.Revision, "bytes", stored.Size)
	return nil
}

// encodeSnapshot returns a temporary file with the compressed, and possibly encrypted, snapshot. It frees
// the downloaded one.
func (s *session) encodeSnapshot(snapshot *follow.Snapshot) (*os.File, error) {
	defer snapshot.File.Close()
	encoded, err := host.CreateScratch(s.Source.TempDir)
	if err != nil {
		return nil, err
	}
	task := s.Reporter.Start("compressing the snapshot", progress.Bytes, snapshot.Size)
	defer task.End()
	if err := segment.EncodeSnapshot(encoded, io.TeeReader(snapshot.File, task), s.Archive.Keys); err != nil {
		return nil, errors.Join(err, encoded.Close())
	}
	return encoded, nil
}
