package background

import (
	"context"
	"errors"
	"log/slog"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// firstCompaction limits the delay of the first check after a start. In that time a leader is elected, and watches
// and backups resume, before the history that has aged during an outage is discarded.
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
	Times   *node.Times
	Packer  *propose.Packer
	Log     *slog.Logger
}

// Run compacts until ctx ends.
func (l Compactor) Run(ctx context.Context) error {
	if l.Retention == 0 {
		return nil
	}
	boot := clock.Boottime{}
	schedule := CompactionSchedule{Mode: l.Mode, Retention: l.Retention}
	wait := min(schedule.Interval(), l.Timing.Of(firstCompaction))
	for ; clock.Pause(ctx, wait) == nil; wait = schedule.Interval() {
		if !l.Leads() || l.Views.Importing() {
			continue
		}
		revision, due := schedule.Tick(boot.Now(), l.history())
		if !due {
			continue
		}
		if err := l.compact(ctx, revision); err != nil {
			l.Log.Warn("automatic compaction failed and will be retried", "mode", string(l.Mode), "revision", revision, "error", err)
			continue
		}
		l.Log.Info("automatic compaction is done", "mode", string(l.Mode), "revision", revision)
		schedule.Done(boot.Now())
	}
	return nil
}

func (l Compactor) history() History {
	head, compacted := l.Views.Revisions()
	return History{Head: head, Compacted: compacted, Reached: func(ago time.Duration) int64 {
		times := l.Times.View()
		lowest, _, _ := times.RevisionAt(times.NowMs()-ago.Milliseconds(), head)
		return lowest
	}}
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
