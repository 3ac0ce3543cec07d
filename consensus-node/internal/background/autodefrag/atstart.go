package autodefrag

import (
	"context"
	"log/slog"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
)

// AtStart implements --bootstrap-defrag-threshold-megabytes. A failure leaves the database as
// it was, so the member starts anyway.
func AtStart(database *store.Store, volume *space.Monitor, threshold uint, log *slog.Logger) {
	const megabyte = 1 << 20
	before := database.Size()
	if threshold == 0 || max(before-database.SizeInUse(), 0)/megabyte < int64(threshold) {
		return
	}
	release, err := volume.ClaimCopy(database.CopySize())
	if err == nil {
		defer release()
		err = database.Defragment(context.Background())
	}
	if err != nil {
		log.Warn("failed to defragment the database at start", "error", err)
		return
	}
	log.Info("defragmented the database at start", "bytes_before", before, "bytes_after", database.Size())
}
