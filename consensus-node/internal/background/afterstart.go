package background

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// FreeStartMemory returns the memory used to load the log and the database to the operating system.
// That takes 0.1 s per million keys, so it waits until the first requests are served.
func FreeStartMemory(ctx context.Context) error {
	if clock.Pause(ctx, time.Second) == nil {
		host.Current().FreeMemory()
	}
	return nil
}

// VerifySkipped checks the pages that a start from the index file did not read, which also brings them into
// the page cache. It lets the member rejoin the cluster first. The storage health loop reports any damage.
func VerifySkipped(ctx context.Context, database *store.Store, log *slog.Logger) error {
	for clock.Pause(ctx, time.Second) == nil { // a full disk delays the check
		began := time.Now()
		checked, err := database.VerifySkipped(ctx)
		if checked && err == nil {
			log.Info("database checked", "took", time.Since(began).Round(time.Millisecond).String())
		}
		if !errors.Is(err, store.ErrDiskFull) {
			break
		}
	}
	return nil
}
