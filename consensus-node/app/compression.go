package app

import (
	"context"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

// startCompression waits until --compress-values can take effect, and then switches the log over. The leader raises the
// feature level once all members support it. The database compresses as soon as it has stored that level.
func (n *Node) startCompression(ctx context.Context) error {
	if !n.cfg.storage.compress {
		return nil
	}
	for !n.disk.Store.Compressing() {
		if err := n.allowCompression(ctx); err != nil {
			n.log.Debug("compression is not allowed yet", "error", err)
		}
		if !n.disk.Store.Compressing() && clock.Pause(ctx, n.cfg.timing().Heartbeat) != nil {
			return nil //nolint:nilerr // the node is stopping
		}
	}
	n.disk.Log.Compress()
	n.log.Info("values are compressed")
	return nil
}

// allowCompression takes the steps toward a stored feature level of feature.Compression that are possible now.
func (n *Node) allowCompression(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.limits().RequestTimeout)
	defer cancel()
	if n.levels.InUse() < feature.Compression {
		if !n.leads() || n.levels.Usable() < feature.Compression {
			return nil
		}
		command := &journalv1.Command{Command: &journalv1.Command_AllowCompression{AllowCompression: true}}
		if _, err := n.packer.Await(ctx, propose.Write{Command: command}); err != nil {
			return err
		}
	}
	return n.disk.Store.Flush(ctx)
}

// confidential reports whether the log and the links carry data that some client may not read. They must not compress
// that together with the client's own writes, because metrics show their sizes.
func (n *Node) confidential() bool {
	users := n.views.Auth()
	return users == nil || users.Restricted()
}
