package connect

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// History returns the client's cluster for package history. timeout limits the wait for each
// response, including retries; 0 means no limit.
func (c *Client) History(logger *slog.Logger, timeout time.Duration) *history.Cluster {
	retry := func(ctx context.Context, action string, attempt func(context.Context) error) error {
		limited := ctx
		if timeout > 0 {
			var cancel context.CancelFunc
			limited, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
		cause := errors.New("no response")
		err := Retry(limited, logger, action, func() error {
			err := attempt(limited)
			if Transient(err) && limited.Err() == nil {
				cause = cluster.Cause(err)
			}
			return err
		})
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			return fmt.Errorf("cannot %s within --command-timeout (%v): %w", action, timeout, cause)
		}
		return err
	}
	return &history.Cluster{Conn: c, Retry: retry, Reset: c.Reset, RequireLeader: true, User: c.User()}
}
