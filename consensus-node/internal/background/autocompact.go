package background

import (
	"context"
	"errors"
	"log/slog"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// firstCompaction limits the delay of the first regular check after a start. In that time watches and backups
// resume, before revisions that were written since the start can be discarded.
const firstCompaction = 30 * timing.T

// Compactor compacts the history while this member is the leader. It pauses during a live migration, which repeats
// the source cluster's compactions instead.
type Compactor struct {
	Mode CompactionMode
	// Retention is the result of ParseRetention; 0 disables automatic compaction.
	Retention int64
	// Timeout limits each proposal.
	Timeout time.Duration
	Timing  timing.Model
	Leads   func() bool
	Views   *node.Views
	Packer  *propose.Packer
	Log     *slog.Logger
	// Readable waits until the node has applied all committed entries.
	Readable func(context.Context) error
	// Dir stores the ages of revisions.
	Dir datadir.Dir
}

// Run compacts until ctx ends. Followers run it too, so that they know the ages of revisions once they lead.
func (l Compactor) Run(ctx context.Context) error {
	if l.Retention == 0 {
		return nil
	}
	boot := clock.Boottime{}
	began := boot.Now()
	running := func() time.Duration { return boot.Now() - began }

	schedule := &CompactionSchedule{Mode: l.Mode, Retention: l.Retention}
	ages := &Ages{Retention: time.Duration(l.Retention)}
	file := &ageFile{dir: l.Dir, log: l.Log, intervalMax: schedule.Interval()}
	if l.Mode != Revision {
		ages.Decode(0, l.Dir.ReadAges())
	}
	for l.Readable(ctx) != nil { // until the log is replayed, the state may lack revisions that have an age
		if clock.Pause(ctx, l.Timing.Heartbeat) != nil {
			return nil //nolint:nilerr // the end of ctx is the regular stop
		}
	}

	// A member may always stop before its first regular check. So it also checks as soon as it leads, but only the
	// history that it has started with.
	early := true
	headAtStart, _ := l.Views.Revisions()
	checkAt := running() + min(schedule.Interval(), l.Timing.Of(firstCompaction))
	for {
		state := l.Views.State()
		if state == nil { // the node has stopped
			<-ctx.Done()
			return nil
		}
		now := running() // after the state, so that no revision seems older than it is
		history := History{
			Head: state.KV.Revision(), Compacted: state.KV.CompactRevision(),
			Reached: func(ago time.Duration) int64 { return ages.Reached(now, ago) },
		}
		if l.Mode != Revision {
			ages.Observe(now, state.Generation(), history.Head, history.Compacted)
		}
		saveAt := file.save(ages, now)

		switch {
		case now >= checkAt:
			early, checkAt = false, now+schedule.Interval()
			l.check(ctx, schedule, now, history)
		case early && l.Leads():
			early, history.Head = false, min(history.Head, headAtStart)
			l.check(ctx, schedule, now, history)
		}
		if clock.Pause(ctx, min(checkAt, saveAt)-running()) != nil {
			return nil //nolint:nilerr // the end of ctx is the regular stop
		}
	}
}

// check compacts if this member leads and a compaction is due.
func (l Compactor) check(ctx context.Context, schedule *CompactionSchedule, now time.Duration, history History) {
	if !l.Leads() || l.Views.Importing() {
		return
	}
	revision, due := schedule.Tick(now, history)
	if !due {
		return
	}
	log := l.Log.With("mode", string(l.Mode), "revision", revision)
	if err := l.compact(ctx, revision); err != nil {
		log.Warn("automatic compaction failed and will be retried", "error", err)
		return
	}
	log.Info("automatic compaction is done")
	schedule.Done(now)
}

// compact proposes a compaction. A revision that is already compacted counts as success.
func (l Compactor) compact(ctx context.Context, revision int64) error {
	request, err := proto.Marshal(&pb.CompactionRequest{Revision: revision})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	_, err = l.Packer.Await(ctx, propose.Write{
		Command: &journalv1.Command{Command: &journalv1.Command_Compact{Compact: request}}, Exclusive: true,
	})
	if errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return nil
	}
	return err
}
