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
)

// Compactor compacts the history while this member is the leader. It pauses during a live migration, which repeats
// the source cluster's compactions instead.
type Compactor struct {
	Mode CompactionMode
	// Retention is the result of ParseRetention; 0 disables automatic compaction.
	Retention int64
	// Timeout limits each proposal.
	Timeout time.Duration
	Leads   func() bool
	Views   *node.Views
	Packer  *propose.Packer
	Log     *slog.Logger
}

// Run compacts until ctx ends.
func (l Compactor) Run(ctx context.Context) error {
	if l.Retention == 0 {
		return nil
	}
	boot := clock.Boottime{}
	head, _ := l.Views.Revisions()
	schedule := NewCompactionSchedule(l.Mode, l.Retention, boot.Now(), head)
	ticker := time.NewTicker(schedule.Interval())
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
		head, _ = l.Views.Revisions()
		revision, due := schedule.Tick(boot.Now(), l.Leads() && !l.Views.Importing(), head)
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
