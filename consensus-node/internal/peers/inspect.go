package peers

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// reconcileTimeout limits a request to the leader, which may inspect the members once for each of several changes.
const reconcileTimeout = 5 * QueryTimeout

// ForCaller returns a client for serving the Reconcile call of ctx, whose timeouts are no shorter than the caller's.
// A far replica has longer ones than the leader, and its deadline shows them.
func (c Client) ForCaller(ctx context.Context) Client {
	if deadline, ok := ctx.Deadline(); ok {
		c.Timing.Election = max(c.Timing.Election, time.Until(deadline)/time.Duration(reconcileTimeout/timing.T))
	}
	return c
}

// LookUp waits until the resolver has answered for the hosts of the URLs. The process remembers the answers, so a
// slow resolver then cannot make a running member look silent.
func LookUp(ctx context.Context, urls []string) {
	var lookups sync.WaitGroup
	for _, url := range urls {
		if socket, err := config.ParseSocket(url); err == nil && socket.Network == "tcp" {
			lookups.Go(func() { _, _ = host.Current().LookUp(ctx, socket.ServerName()) }) // a query reports the error
		}
	}
	lookups.Wait()
}

// Inspect queries all URLs concurrently. It takes at most QueryTimeout.
func (c Client) Inspect(ctx context.Context, peerURLs []string) automember.Reports {
	ctx, cancel := c.Within(ctx, QueryTimeout)
	defer cancel()
	peerURLs = slices.Compact(slices.Sorted(slices.Values(peerURLs)))
	results := AskAll(peerURLs, func(url string) automember.Report { return c.inspect(ctx, url) })
	reports := automember.Reports{}
	for i, url := range peerURLs {
		reports[url] = results[i]
	}
	return reports
}

func (c Client) inspect(ctx context.Context, url string) automember.Report {
	response, err := c.dial([]string{url}, func(conn grpc.ClientConnInterface) (*peerv1.InspectResponse, error) {
		return peerv1.NewMembershipClient(conn).Inspect(ctx, &peerv1.InspectRequest{PeerUrls: c.PeerURLs})
	})
	switch {
	case err == nil:
		return automember.Report{InspectResponse: response}
	case c.refuses(ctx, url):
		return automember.Report{Problem: url + " refuses connections", Refused: true}
	}
	return automember.Report{Problem: url + ": " + status.Convert(err).Message()}
}

// RoleOf returns InspectResponse.OperatorsLearner for a name from the member at peerURLs, or an error if that member does
// not answer. It takes at most QueryTimeout.
func (c Client) RoleOf(ctx context.Context, peerURLs []string, name string) (operatorsLearner *bool, _ error) {
	ctx, cancel := c.Within(ctx, QueryTimeout)
	defer cancel()
	response, err := c.dial(peerURLs, func(conn grpc.ClientConnInterface) (*peerv1.InspectResponse, error) {
		return peerv1.NewMembershipClient(conn).Inspect(ctx, &peerv1.InspectRequest{PeerUrls: c.PeerURLs, Name: name})
	})
	if err != nil {
		return nil, err
	}
	return response.OperatorsLearner, nil //nolint:protogetter // nil means unknown
}

// refuses reports whether nothing listens at url. gRPC gives that cause only as text.
func (c Client) refuses(ctx context.Context, url string) bool {
	socket, err := config.ParseSocket(url)
	if err != nil {
		return false
	}
	conn, err := host.Current().DialWithin(ctx, c.Timing.Of(QueryTimeout), socket.Network, socket.Address)
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// Reconcile sends a request to the leader. A failure is returned as a reason to wait.
func (c Client) Reconcile(ctx context.Context, leaderURLs []string, request *peerv1.ReconcileRequest) *peerv1.ReconcileResponse {
	ctx, cancel := c.Within(ctx, reconcileTimeout)
	defer cancel()
	response, err := c.proving().dial(leaderURLs, func(conn grpc.ClientConnInterface) (*peerv1.ReconcileResponse, error) {
		return peerv1.NewMembershipClient(conn).Reconcile(ctx, request)
	})
	if err != nil {
		return &peerv1.ReconcileResponse{Wait: "the request to the leader failed: " + status.Convert(err).Message()}
	}
	return response
}

// Waiting paces the attempts at one goal and logs why they fail. It is not safe for concurrent use.
type Waiting struct {
	Log *slog.Logger
	// Message is the text of the log lines.
	Message string
	// Starting is set if the wait may only be for other members that have not been started yet.
	Starting bool

	began    time.Time
	warnings *logging.Limiter
}

// Note records a failed attempt and returns the pause before the next, which grows with the wait. It logs
// nothing at first, because short waits are normal.
func (w *Waiting) Note(reason string) time.Duration {
	const shortest, longest = 20 * time.Millisecond, time.Second
	if w.began.IsZero() {
		w.began, w.warnings = time.Now(), &logging.Limiter{Interval: 30 * time.Second, Keys: 1, Window: 2 * time.Second}
		w.warnings.Allow("") // fills the first window
	}
	log, key := w.Log.Warn, reason
	if w.Starting && logging.MayBeStarting(w.began) {
		log, key = w.Log.Info, "starting: "+reason // the first warning does not wait for the limiter's interval
	}
	if w.warnings.Allow(key) {
		log(w.Message, "reason", reason)
	}
	return min(shortest+time.Since(w.began)/10, longest)
}

// Reset begins a new wait.
func (w *Waiting) Reset() { w.began = time.Time{} }
