package status

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// waitPoll is the pause between two surveys of --wait, and waitLogEvery that between its log lines.
const waitPoll, waitLogEvery = 250 * time.Millisecond, 10 * time.Second

// outcome is the result of one survey.
type outcome struct {
	// overview is nil if no endpoint has answered.
	overview *statusv1.OverviewResponse
	// err says why the command fails.
	err error
}

// check surveys the endpoints once.
func (o *options) check(ctx context.Context, via *connect.Dialer) outcome {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	r, err := survey(ctx, via, o.connection.Endpoints)
	if err != nil {
		return outcome{err: err}
	}
	decisive := r.GetVerdict()
	if o.canStop != "" || o.wait > 0 {
		decisive = &statusv1.Verdict{Findings: []*statusv1.Finding{r.conclusion(o.canStop)}}
		r.Verdict.Findings = append(r.Verdict.Findings, decisive.GetFindings()...)
	}
	return outcome{r.OverviewResponse, failures(decisive)}
}

// await repeats check until it succeeds, the credentials are refused or --wait has passed. It returns the last
// outcome that was not cut short, and so always completes the first.
func (o *options) await(ctx context.Context, via *connect.Dialer, logger *slog.Logger) outcome {
	// A deadline would reach the endpoints, which would then give the members less time to answer.
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(o.wait, cancel).Stop()
	progress := rate.Sometimes{Interval: waitLogEvery}
	last := o.check(ctx, via)
	for o.wait > 0 && last.err != nil && !failure.Is(last.err, failure.Config) && clock.Pause(waiting, waitPoll) == nil {
		progress.Do(func() { logger.InfoContext(ctx, "waiting", "reason", last.err) })
		if next := o.check(waiting, via); waiting.Err() == nil {
			last = next
		}
	}
	return last
}
