package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Result describes a restored state.
type Result struct {
	follow.State
	Timeline uint32
	// Time is that of the last change, or of the snapshot if that is later.
	Time time.Time
	// Replayed counts the revisions after the snapshot.
	Replayed int64
	Keys     int
	// compactAt is the revision at which the source had compacted, or 0. compactionsUnknown is set if the last change came
	// from a segment of a release that did not record it.
	compactAt          int64
	compactionsUnknown bool
	// sparse is set if the database has free pages that are worth removing.
	sparse bool
}

// Restore writes the target's state to a new snapshot file. The file appears only when it is complete.
// Memory depends on the size of segments and the numbers of keys and leases, but not on the length of the backup.
func (r *Replayer) Restore(ctx context.Context, t Target, path string) (Result, error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return Result{}, unusable(path)
	}
	file, err := host.CreateScratch(filepath.Dir(path))
	if err != nil {
		return Result{}, err
	}
	defer file.Close()
	result, err := r.build(ctx, t, file)
	if err != nil {
		return Result{}, err
	}
	if t.Compact {
		result.compactAt = result.Revision
	} else if result.compactionsUnknown {
		r.Logger.WarnContext(ctx, "an earlier release wrote this backup and recorded no compactions: "+
			"if the file exceeds the cluster's quota, restore it again with --compact")
	}
	if result.compactAt > 0 || result.sparse {
		if err := compact(file, filepath.Dir(path), result.compactAt); err != nil {
			return Result{}, err
		}
	}
	if err := appendHash(file); err != nil {
		return Result{}, err
	}
	return result, publish(file, path)
}

func unusable(path string) error {
	return fmt.Errorf("%s already exists or cannot be used: choose another --output", path)
}

// publish durably gives a file a name, unless the name is taken. It makes a copy where the system
// cannot link a file without a name.
func publish(file *os.File, to string) error {
	if host.LinkScratch(file, to) == nil {
		return bucket.SyncDir(filepath.Dir(to))
	}
	named, err := os.CreateTemp(filepath.Dir(to), filepath.Base(to)+".*.part")
	if err != nil {
		return err
	}
	from := named.Name()
	defer func() { _ = os.Remove(from) }() // published, or useless
	_, err = io.Copy(named, io.NewSectionReader(file, 0, math.MaxInt64))
	if err := errors.Join(err, named.Sync(), named.Close()); err != nil {
		return err
	}
	err = os.Link(from, to)
	if err != nil && !errors.Is(err, fs.ErrExist) { // without hard links, an empty file reserves the name
		var reserved *os.File
		if reserved, err = os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
			err = errors.Join(reserved.Close(), os.Rename(from, to))
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return unusable(to)
	} else if err != nil {
		return err
	}
	return bucket.SyncDir(filepath.Dir(to))
}

// build fills file with the target's database.
func (r *Replayer) build(ctx context.Context, t Target, file *os.File) (Result, error) {
	return r.buildIn(ctx, t, func(base archive.Snapshot) (*os.File, follow.State, error) {
		state, err := r.fetch(ctx, base, file)
		return file, state, err
	})
}

// opener returns a file with a snapshot's database, and the snapshot's state.
type opener func(archive.Snapshot) (*os.File, follow.State, error)

// buildIn replays the target onto the last file that open returns. If a snapshot is damaged it tries the one before.
func (r *Replayer) buildIn(ctx context.Context, t Target, open opener) (Result, error) {
	all, err := r.Archive.Timelines(ctx)
	if err != nil {
		return Result{}, err
	}
	// If the end cannot be read, an error about an object that the restore needs takes precedence.
	endErr := r.CheckEnd(ctx, all[len(all)-1], t)
	if errors.Is(endErr, errNoSnapshot) {
		return Result{}, endErr
	}
	timeline, err := r.choose(ctx, all, t)
	if err != nil {
		return Result{}, err
	}
	var problems []error
	for _, base := range t.bases(timeline) {
		// A missing or damaged segment ended the last attempt, and an earlier snapshot would need it too.
		// Only a snapshot at the target revision needs no segments.
		if _, cut := errors.AsType[*cutShort](err); cut && base.Revision != t.Revision {
			continue
		}
		if err != nil {
			r.Logger.WarnContext(ctx, "trying another snapshot", "snapshot", base.Name(), "error", err)
		}
		var result Result
		var file *os.File
		if file, result.State, err = open(base); err == nil {
			result, err = r.buildFrom(ctx, t, timeline, base, file, result.State)
		}
		if err == nil {
			result.Keys, err = countKeys(file, result.Revision)
			return result, cmp.Or(err, endErr)
		}
		if problems = append(problems, err); !archive.IsFault(err) {
			break
		}
	}
	return Result{}, errors.Join(problems...)
}

// cutShort is the error for a replay that a missing or damaged segment has ended.
type cutShort struct {
	fault    error
	revision int64
}

func (c *cutShort) Error() string {
	return fmt.Sprintf("%v; the last revision that can be restored before it is %d", c.fault, c.revision)
}

func (c *cutShort) Unwrap() error { return c.fault }

// fetch replaces the contents of file with a snapshot's database, and returns its state.
func (r *Replayer) fetch(ctx context.Context, s archive.Snapshot, file *os.File) (follow.State, error) {
	task := r.Reporter.Start("reading the snapshot", progress.Bytes, s.Size)
	defer task.End()
	if err := file.Truncate(0); err != nil {
		return follow.State{}, err
	}
	if err := r.Archive.ReadSnapshot(ctx, s, io.NewOffsetWriter(file, 0), task); err != nil {
		return follow.State{}, err
	}
	state, err := follow.ReadState(file)
	if err != nil {
		return state, archive.Damaged(s.Name(), "%v", err)
	} else if state.Revision != s.Revision {
		return state, archive.Damaged(s.Name(), "it holds revision %d", state.Revision)
	}
	return state, nil
}

// buildFrom replays the target onto a file that has a snapshot with the given state.
func (r *Replayer) buildFrom(
	ctx context.Context, t Target, timeline archive.Timeline, base archive.Snapshot, file *os.File, state follow.State,
) (_ Result, err error) {
	db, err := openDatabase(file)
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, db.close()) }()
	result := Result{State: state, Timeline: timeline.ID, Time: base.Time, compactAt: state.CompactRevision}
	if base.Revision != t.Revision {
		task := r.Reporter.Start("replaying", progress.Revisions, max(t.Revision-base.Revision, 0))
		defer task.End()
		p := &pass{target: t, base: base, db: db, task: task, result: &result}
		if err := p.run(ctx, r.Archive, timeline); err != nil {
			return Result{}, err
		}
		result.compactAt = max(result.compactAt, min(p.compacted, result.Revision))
	} else if header, _, err := r.Archive.Header(ctx, base.Sequence); err == nil { // the snapshot suffices without it
		result.ClusterID = header.ClusterID
	}
	if err := db.finish(result.State); err != nil {
		return Result{}, err
	}
	result.sparse, err = db.sparse()
	return result, err
}

// pass replays segments onto a snapshot. The keys come from the snapshot and the later revisions. The leases and
// users come from the segments alone, the first of which has a full copy of them from before the snapshot.
type pass struct {
	target Target
	base   archive.Snapshot
	db     *database
	task   *progress.Task
	result *Result
	// revoking is set after a revision that deleted a revoked lease's keys, until the record of that revocation.
	revoking bool
	// compacted is the source's compact revision as of the last segment that was read.
	compacted int64
}

func (p *pass) run(ctx context.Context, a *archive.Archive, timeline archive.Timeline) error {
	covered, next, writer := time.Time{}, p.base.Sequence, uint64(0)
	for s, err := range a.Segments(ctx, timeline, next) {
		if archive.IsFault(err) {
			return &cutShort{err, max(p.result.Revision, p.base.Revision)}
		} else if err != nil {
			return err
		}
		if s.Sequence == p.base.Sequence {
			p.result.State = *s.State
		}
		p.compacted = max(p.compacted, s.CompactRevision)
		p.db.compressedSource = p.db.compressedSource || s.Compresses
		for _, record := range s.Records {
			p.result.compactionsUnknown = s.TakeoverTimeout == 0
			if s.TakeoverTimeout == 0 && s.Writer != writer { // an earlier release has restarted, and marked no times
				record.Earliest = covered
			}
			if p.result.Revision >= p.base.Revision && p.target.excludes(record, p.result.Revision, p.revoking) {
				return p.target.checkBefore(record, p.result.Revision)
			}
			if err := p.apply(record); err != nil {
				return err
			}
		}
		covered, next, writer = time.Unix(0, s.Time), s.Sequence+1, s.Writer
		if p.result.Revision >= p.base.Revision && p.reached(covered) {
			return nil
		}
	}
	switch {
	case p.result.Revision < p.base.Revision:
		return &cutShort{&archive.Fault{Name: archive.SegmentName(next), Cause: archive.ErrMissing}, p.base.Revision}
	case p.target.Revision == 0 && p.target.Time.IsZero():
		return nil
	}
	return fmt.Errorf("%s is not in the backup: the last revision that can be restored in timeline %d is %d, as of %s, and %s does not continue it%s",
		p.target, timeline.ID, p.result.Revision, FormatTime(covered), archive.SegmentName(next), seeList)
}

// reached reports whether no later segment is needed, given the time that the earlier ones cover.
func (p *pass) reached(covered time.Time) bool {
	return p.result.Revision == p.target.Revision || !p.target.Time.IsZero() && !covered.Before(p.target.Time)
}

func (p *pass) apply(record follow.Record) error {
	p.result.Apply(record)
	if p.revoking = record.Revokes; record.Time.After(p.result.Time) {
		p.result.Time = record.Time
	}
	if record.Kind != follow.KindRevision || record.Revision <= p.base.Revision {
		return nil
	}
	p.result.Replayed++
	p.task.Add(1)
	return p.db.add(record.Events)
}
