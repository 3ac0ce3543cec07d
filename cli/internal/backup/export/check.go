package export

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
)

const (
	// checkEvery is the time between two checks of the bucket, and the timeout of one.
	checkEvery = 8 * time.Second
	// failedChecksMax is the number of failed checks in a row at which the backup is unhealthy.
	failedChecksMax = 3
)

// checker notices a bucket that would go on accepting segments which cannot be restored.
type checker struct {
	*session
	audit archive.Audit
	// failed counts the checks since the last one that finished.
	failed int
}

// run checks the newest snapshot and the next page of its segments.
func (c *checker) run(ctx context.Context) {
	header, newest, _ := c.log.end()
	if newest.Timeline != header.Timeline {
		return
	}
	limited, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	lost, err := c.audit.Continue(limited, c.Archive, newest, header.Sequence)
	if err != nil && limited.Err() != nil {
		err = fmt.Errorf("the bucket did not list them within %v", checkEvery)
	}
	if c.report(ctx, "check the objects that restores need", err) {
		c.failed = 0
		c.Metrics.setProblem(nil)
	} else if c.failed++; c.failed >= failedChecksMax || errors.Is(err, bucket.ErrRefused) {
		c.Metrics.setProblem(fmt.Errorf("the backup cannot check the objects that restores need: %w", err))
	}
	if lost != "" {
		c.Metrics.errors.Inc()
		c.log.snapshotLost()
		c.Logger.ErrorContext(ctx, "the bucket has lost an object that restores need; taking a new snapshot", "name", lost)
	}
}
