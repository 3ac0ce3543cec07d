package export

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// A full copy of the leases and users is stored again after this many segments or bytes of changes. That
// limits how many segments a restart has to read.
const (
	stateEverySegments = 256
	stateEveryBytes    = 64 << 20
)

// segmentLog appends segments. One goroutine appends; others may call end, snapshotStored and
// awaitState.
type segmentLog struct {
	*Exporter
	// appended is when the last segment was stored, without a monotonic clock reading, so that the time since
	// then includes any suspension of the machine.
	appended   time.Time
	sinceState int
	// polled is the time of the last progress record that a segment has covered.
	polled time.Time
	// copyOf is the cluster that the source was last seen to be copying, or zero.
	copyOf follow.Identity
	// compactionTimeout limits readCompaction.
	compactionTimeout connect.AdaptiveTimeout
	// stateDue asks for a segment with a state, even if nothing has changed.
	stateDue atomic.Bool

	// mu guards at.snapshot, sinceSnapshot, and changes of at.header.
	mu sync.Mutex
	at position
	// sinceSnapshot counts the bytes of changes stored since the newest snapshot.
	sinceSnapshot int64
}

// end returns the last header, the newest snapshot, and the bytes stored since that.
func (l *segmentLog) end() (segment.Header, archive.Snapshot, int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.at.header, l.at.snapshot, l.sinceSnapshot
}

func (l *segmentLog) snapshotStored(s archive.Snapshot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at.snapshot, l.sinceSnapshot = s, 0
	l.Metrics.snapshotStored(s.Time)
}

// snapshotLost forgets the newest snapshot, so that nothing counts as restorable until another is stored.
func (l *segmentLog) snapshotLost() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at.snapshot = archive.Snapshot{}
	l.Metrics.lost()
}

// covered records that the stored segments are restorable, if their timeline has a snapshot.
func (l *segmentLog) covered(complete time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.at.snapshot.Timeline == l.at.header.Timeline {
		l.Metrics.covered(l.at.header.LastRevision, complete)
	}
}

// awaitState returns the last header once a new segment with a state has been stored.
func (l *segmentLog) awaitState(ctx context.Context) (segment.Header, error) {
	before, _, _ := l.end()
	l.stateDue.Store(true)
	for {
		if err := clock.Pause(ctx, l.FlushInterval/4); err != nil {
			return segment.Header{}, err
		}
		if header, _, _ := l.end(); header.StateSequence > before.Sequence {
			return header, nil
		}
	}
}

// begin stores the first segment of a timeline, which holds the snapshot's leases and users. imported
// was read before the snapshot.
func (l *segmentLog) begin(ctx context.Context, from *follow.Snapshot, imported follow.Import) error {
	fenced, err := l.Source.Fenced(ctx)
	if err != nil {
		return err
	}
	complete := from.Time
	if imported.Active() {
		complete = imported.Complete
	} else if fenced {
		complete = time.Unix(0, 0) // the time of the fence is unknown
	}
	l.at.state, l.copyOf = from.State, imported.Source
	for {
		last := l.at.header
		err := l.store(ctx, &segment.Segment{
			Sequence: last.Sequence + 1, StateSequence: last.Sequence + 1, Timeline: last.Timeline + 1,
			Reason: l.at.broken, ClusterID: from.ClusterID, Writer: last.Writer, AfterRevision: from.Revision,
			LastRevision: from.Revision, Index: from.Index, Time: complete.UnixNano(), State: &from.State,
		}, 0)
		if !l.at.displaces || !errors.Is(err, archive.ErrTaken) {
			return err
		}
		if err := l.skipStandbySegments(ctx, from.Identity()); err != nil {
			return err
		}
	}
}

// append stores the changes as the next segment.
func (l *segmentLog) append(ctx context.Context, c changes) error {
	s := &segment.Segment{Header: l.at.header, Records: c.records}
	s.Sequence, s.Previous, s.AfterRevision = s.Sequence+1, l.at.sum, s.LastRevision
	if l.stateDue.Swap(false) || s.Sequence-s.StateSequence >= stateEverySegments || l.sinceState >= stateEveryBytes {
		s.StateSequence, s.State, l.sinceState = s.Sequence, &l.at.state, 0
	}
	if c.progress.Kind == follow.KindProgress {
		s.Index = c.progress.Index
		s.Time = max(s.Time, c.progress.Complete().UnixNano())
		l.polled, l.copyOf = c.progress.Time, c.progress.CopyOf
	}
	for _, r := range c.records {
		s.LastRevision = r.Revision
		s.Time = max(s.Time, r.Complete().UnixNano())
	}
	l.readCompaction(ctx, s.LastRevision)
	if err := l.store(ctx, s, c.bytes); err != nil {
		return err
	}
	for _, r := range c.records {
		l.at.state.Apply(r)
	}
	l.sinceState += c.bytes
	return nil
}

// readCompaction updates the source's compact revision. It is read after the changes, so the history from there
// to them is no larger than what the source has held. An unavailable source delays the segment only briefly.
func (l *segmentLog) readCompaction(ctx context.Context, last int64) {
	const least, most = timing.T / 2, (stopMax - syncMax) / 2 // a stop allows for two attempts
	wait := l.Source.Client.Wait
	// After an error, the next segment tries again.
	_ = l.compactionTimeout.Run(ctx, min(wait(least), most), min(wait(6*least), most), func(ctx context.Context) (err error) {
		l.at.state.CompactRevision, err = l.Source.CompactRevision(ctx, l.at.state.CompactRevision, last)
		return err
	})
}

func (l *segmentLog) store(ctx context.Context, s *segment.Segment, changedBytes int) error {
	s.Generation, s.CompactRevision, s.TakeoverTimeout = l.at.state.Generation, l.at.state.CompactRevision, l.TakeoverTimeout
	s.Compresses, s.CopyOf = l.Source.Compresses(), l.copyOf
	data, err := s.Encode(l.Archive.Keys)
	if err != nil {
		return err
	}
	err = l.retry(ctx, "store a segment", false, func(ctx context.Context) error {
		if err := l.checkNotOvertaken(ctx, s.Sequence); err != nil {
			return err
		}
		return l.Archive.Append(ctx, s.Sequence, data)
	})
	if err != nil {
		return err
	}
	l.appended = time.Now().Round(0)
	l.Metrics.active.Set(1)
	l.Metrics.storedBytes.Add(float64(len(data)))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at.header, l.at.sum, l.at.broken = s.Header, segment.SumOf(data), 0
	l.at.own, l.at.displaces = true, false
	l.sinceSnapshot += int64(changedBytes)
	return nil
}

// checkNotOvertaken returns ErrTaken if another instance has written past segment sequence while this one was
// paused. Retention may have deleted that segment since, so creating it would not reveal the conflict.
func (l *segmentLog) checkNotOvertaken(ctx context.Context, sequence uint64) error {
	if time.Since(l.appended) < l.TakeoverTimeout {
		return nil
	}
	last, err := l.Archive.Last(ctx, sequence+1)
	if err == nil && last != 0 {
		return archive.ErrTaken
	}
	return err
}
