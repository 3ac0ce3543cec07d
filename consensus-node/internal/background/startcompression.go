package background

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// This file puts --compress-values into effect once all members support it.

// CompressionStarter holds the dependencies of Run.
type CompressionStarter struct {
	Disk   *datadir.Disk
	Levels peers.Levels
	Packer *propose.Packer
	Leads  func() bool
	// Interval is the time between attempts, and Timeout limits each.
	Interval, Timeout time.Duration
	Log               *slog.Logger
}

// Run waits until --compress-values can take effect, and then switches the log over. The leader raises the
// feature level once all members support it. The database compresses as soon as it has stored that level.
func (s CompressionStarter) Run(ctx context.Context) error {
	for !s.Disk.Store.Compressing() {
		if err := s.allowCompression(ctx); err != nil {
			s.Log.Debug("compression is not allowed yet", "error", err)
		}
		if !s.Disk.Store.Compressing() && clock.Pause(ctx, s.Interval) != nil {
			return nil //nolint:nilerr // the node is stopping
		}
	}
	s.Disk.Log.Compress()
	s.Log.Info("values are compressed")
	return nil
}

// allowCompression takes the steps toward a stored feature level of feature.Compression that are possible now.
func (s CompressionStarter) allowCompression(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if s.Levels.InUse() < feature.Compression {
		if !s.Leads() || s.Levels.Usable() < feature.Compression {
			return nil
		}
		command := &journalv1.Command{Command: &journalv1.Command_AllowCompression{AllowCompression: true}}
		if _, err := s.Packer.Await(ctx, propose.Write{Command: command}); err != nil {
			return err
		}
	}
	return s.Disk.Store.Flush(ctx)
}
