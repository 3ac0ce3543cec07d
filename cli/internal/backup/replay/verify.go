package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Verified is the result of replaying from one snapshot as far as possible.
type Verified struct {
	Timeline                    uint32
	FirstRevision, LastRevision int64
	Segments                    int
	// Compared counts the later snapshots whose hash equals that of the replay.
	Compared int
	// Keys and Hash describe the key space at LastRevision.
	Keys int
	Hash uint64

	// generation and auth are those at the end of the range, or nil.
	generation *uint64
	auth       *follow.Auth
}

// Report is the result of Verify.
type Report struct {
	// Ranges are sorted oldest first.
	Ranges []Verified
	// Problems name the objects that are missing, damaged or inconsistent.
	Problems []error
}

// Verify reads every object that a restore could need. It replays each timeline, and compares the hash
// of the key space with each snapshot on the way. After a problem it continues from the next snapshot.
// Its memory grows with the number of keys, and it needs room for one snapshot in tempDir.
// It starts again if retention deletes an object that it has yet to read.
func (r *Replayer) Verify(ctx context.Context, tempDir string) (Report, error) {
	for {
		if report, err := r.verify(ctx, tempDir); !errors.Is(err, errPruned) {
			return report, err
		}
		r.Logger.InfoContext(ctx, "retention has deleted the oldest objects; starting again")
	}
}

var errPruned = errors.New("retention has deleted the object")

func (r *Replayer) verify(ctx context.Context, tempDir string) (Report, error) {
	timelines, err := r.Archive.Timelines(ctx)
	if err != nil {
		return Report{}, err
	}
	file, err := host.CreateScratch(tempDir)
	if err != nil {
		return Report{}, err
	}
	defer file.Close()
	v := &verifier{Archive: r.Archive, file: file, task: r.Reporter.Start("verifying", progress.Revisions, 0)}
	defer v.task.End()
	if err := r.CheckEnd(ctx, timelines[len(timelines)-1], Target{}); errors.Is(err, errNoSnapshot) {
		v.note(err)
	} else if err != nil {
		return Report{}, err
	}
	for _, v.timeline = range timelines {
		for v.ahead = v.timeline.Snapshots; len(v.ahead) > 0; {
			if err := v.verifyRange(ctx); err != nil {
				return Report{}, err
			}
		}
	}
	return v.report, nil
}

type verifier struct {
	Replayer
	file   *os.File
	task   *progress.Task
	report Report

	timeline archive.Timeline
	// ahead holds the timeline's snapshots that have not been read yet.
	ahead []archive.Snapshot
	// current, keys and state describe the replay. state may be behind current.LastRevision at first, because
	// the first segment can predate the snapshot.
	current Verified
	keys    *keyspace
	state   *follow.State
	// read is the last snapshot that was read, and readAuth its users and roles.
	read     archive.Snapshot
	readAuth *follow.Auth
}

// note records a problem, unless it is the same as the last.
func (v *verifier) note(problem error) {
	if n := len(v.report.Problems); n == 0 || v.report.Problems[n-1].Error() != problem.Error() {
		v.report.Problems = append(v.report.Problems, problem)
	}
}

// noteFault records a missing or damaged object, or returns errPruned if retention has deleted it.
func (v *verifier) noteFault(ctx context.Context, fault error) error {
	if pruned, err := v.Archive.Pruned(ctx, fault, v.timeline.Snapshots); pruned || err != nil {
		return cmp.Or(err, errPruned)
	}
	v.note(fault)
	return nil
}

// nextSnapshot reads the next snapshot. It returns nil if that has a problem, which it records.
func (v *verifier) nextSnapshot(ctx context.Context) (*keyspace, error) {
	s := v.ahead[0]
	v.ahead = v.ahead[1:]
	state, err := v.fetch(ctx, s, v.file)
	if archive.IsFault(err) {
		return nil, v.noteFault(ctx, err)
	} else if err != nil {
		return nil, err
	}
	v.read, v.readAuth = s, state.Auth
	return readKeyspace(v.file, math.MaxInt64)
}

func (v *verifier) verifyRange(ctx context.Context) (err error) {
	base := v.ahead[0]
	if v.keys, err = v.nextSnapshot(ctx); v.keys == nil || err != nil {
		return err
	}
	v.current, v.state = Verified{Timeline: base.Timeline, FirstRevision: base.Revision, LastRevision: base.Revision}, nil
	if err = v.replay(ctx, base); archive.IsFault(err) {
		err = v.noteFault(ctx, &cutShort{err, v.current.LastRevision})
	}
	v.current.Keys, v.current.Hash = len(v.keys.keys), v.keys.hash
	v.report.Ranges = append(v.report.Ranges, v.current)
	return err
}

func (v *verifier) replay(ctx context.Context, base archive.Snapshot) error {
	next := base.Sequence
	for s, err := range v.Archive.Segments(ctx, v.timeline, next) {
		if err == nil {
			err = v.verifySegment(ctx, s)
		}
		if err != nil {
			return err
		}
		v.current.Segments++
		v.current.generation, v.current.auth = s.Generation, v.state.Auth
		next++
	}
	if len(v.ahead) > 0 || v.state == nil || v.state.Revision < base.Revision { // segments are stored before their snapshot, so one is lost
		return &archive.Fault{Name: archive.SegmentName(next), Cause: archive.ErrMissing}
	}
	return nil
}

func (v *verifier) verifySegment(ctx context.Context, s *segment.Segment) error {
	name := archive.SegmentName(s.Sequence)
	if v.state == nil {
		v.state = s.State
	} else if s.State != nil && (s.State.Digest != v.state.Digest || !maps.Equal(s.State.Leases, v.state.Leases) || !s.State.Auth.Equal(v.state.Auth)) {
		return archive.Damaged(name, "its leases or users differ from those of the replay")
	}
	for _, record := range s.Records {
		if err := v.compareSnapshots(ctx); err != nil {
			return err
		}
		if v.state.Apply(record); record.Kind != follow.KindRevision || record.Revision <= v.current.LastRevision {
			continue
		}
		if err := v.keys.advance(record, v.state.Leases); err != nil {
			return archive.Damaged(name, "%v", err)
		}
		v.current.LastRevision = record.Revision
		v.task.Add(1)
	}
	return v.compareSnapshots(ctx)
}

// compareSnapshots compares the replay with the snapshots at its revision.
func (v *verifier) compareSnapshots(ctx context.Context) error {
	for len(v.ahead) > 0 && v.ahead[0].Revision <= v.current.LastRevision {
		s := v.ahead[0]
		switch keys, err := v.nextSnapshot(ctx); {
		case err != nil:
			return err
		case keys == nil:
		case keys.hash == v.keys.hash:
			v.current.Compared++
		default:
			v.note(fmt.Errorf("%s has the hash %016x, but replaying from revision %d to %d gives %016x",
				s.Name(), keys.hash, v.current.FirstRevision, v.current.LastRevision, v.keys.hash))
			v.keys = keys
		}
	}
	if v.state.Auth.Contradicts(v.readAuth) {
		v.note(fmt.Errorf("%s has other users or roles than the replay has at auth revision %d", v.read.Name(), v.readAuth.Revision()))
	}
	return nil
}
