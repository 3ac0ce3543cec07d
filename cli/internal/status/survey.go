package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const (
	// stragglerWaitMax bounds the wait for the other endpoints once one has answered. It exceeds the 2 s
	// in which a connection attempt fails, plus the 2 s that a proxy waits for a silent member. Twice the time
	// of the first answer is added, for endpoints that are far away.
	stragglerWaitMax = 5 * time.Second
	// rechecks is how often rival leaders must be seen again. After a change of leader, the old one may still
	// claim its term in the first recheck. The read barrier of that recheck then times out or shows it the new term.
	rechecks = 2
)

// answer is the result of asking one endpoint. Either overview or err is set.
type answer struct {
	endpoint string
	overview *statusv1.OverviewResponse
	err      error
	took     time.Duration
	// steady is set if the endpoint has shown the same leadership in all rechecks.
	steady bool
}

// report is the result of a survey: the overview to print, with its verdict.
type report struct {
	*statusv1.OverviewResponse
	// silent has the endpoints that returned no overview.
	silent []*answer
}

// survey asks all endpoints. It fails if none answers, with kind failure.Config if all refuse the credentials.
// ctx must have a deadline.
func survey(ctx context.Context, via *connect.Dialer, endpoints []string) (report, error) {
	var answers, failed []*answer
	for _, a := range askAll(ctx, via, endpoints) {
		if a.err != nil {
			failed = append(failed, a)
		} else {
			answers = append(answers, a)
		}
	}
	if answers == nil {
		kind := failure.Config
		if slices.ContainsFunc(failed, func(a *answer) bool { return !failure.Is(a.err, failure.Config) }) {
			kind = failure.Unavailable
		}
		return report{}, failure.New(kind, "cannot get the status: "+logging.EscapeLine(problems(failed)))
	}
	recheckRivals(ctx, via, answers)
	slices.SortStableFunc(answers, preference)
	overview := answers[0].overview
	if sides, unplaced := group(answers); len(sides) > 1 {
		// One side's own findings could advise replacing the members that hold the only real data.
		overview.Verdict.Findings = disagreement(sides, unplaced)
	}
	result := report{overview, slices.Clone(failed)}
	if failed = slices.DeleteFunc(failed, func(a *answer) bool { return listedAsStopped(overview, a) }); len(failed) > 0 {
		overview.Verdict.Findings = append(overview.Verdict.Findings, &statusv1.Finding{
			Severity: statusv1.Severity_SEVERITY_WARNING, Text: "Not compared with the other endpoints: " + problems(failed),
		})
	}
	return result, nil
}

func problems(failed []*answer) string {
	var texts []string
	for _, a := range failed {
		texts = append(texts, fmt.Sprintf("%s: %v", config.DialAddress(a.endpoint), a.err))
	}
	slices.Sort(texts)
	return strings.Join(texts, "; ")
}

// listedAsStopped reports whether nothing listens at a failed endpoint and the overview already says that it is down.
// One that is only silent may belong to another cluster.
func listedAsStopped(overview *statusv1.OverviewResponse, a *answer) bool {
	return strings.HasSuffix(a.err.Error(), syscall.ECONNREFUSED.Error()) &&
		slices.ContainsFunc(overview.GetInstances(), func(i *statusv1.Instance) bool {
			return i.GetHealth() == statusv1.Health_HEALTH_DOWN && config.DialAddress(i.GetAddress()) == config.DialAddress(a.endpoint)
		})
}

// askAll asks the endpoints concurrently, and returns their answers in the same order. Once one has answered,
// the others get three quarters of the remaining time, up to stragglerWaitMax: an endpoint that is cut off from
// its quorum may never complete a login.
func askAll(ctx context.Context, via *connect.Dialer, endpoints []string) []*answer {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make([]*answer, len(endpoints))
	var asking sync.WaitGroup
	var first sync.Once
	for i, endpoint := range endpoints {
		asking.Go(func() {
			began := time.Now()
			overview, err := fetch(ctx, via, endpoint)
			took := time.Since(began)
			if err == nil {
				first.Do(func() { time.AfterFunc(min(time.Until(deadline)*3/4, stragglerWaitMax+2*took), cancel) })
			} else if errors.Is(ctx.Err(), context.Canceled) {
				err = errors.New("no response in time")
			}
			answers[i] = &answer{endpoint: endpoint, overview: overview, err: err, took: took}
		})
	}
	asking.Wait()
	return answers
}

// recheckRivals asks the endpoints again while they show different leaders of what seems to be one generation, and
// marks the answers that last as steady. An election does not last, but a cluster and its copy do.
func recheckRivals(ctx context.Context, via *connect.Dialer, answers []*answer) {
	for range rechecks {
		suspects := slices.DeleteFunc(slices.Clone(answers), func(a *answer) bool {
			return !slices.ContainsFunc(answers, func(b *answer) bool { return rivals(a.overview, b.overview) && !unrelated(a.overview, b.overview) })
		})
		var asking sync.WaitGroup
		for i, a := range suspects {
			asking.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, stragglerWaitMax+2*a.took)
				defer cancel()
				again, err := fetch(ctx, via, a.endpoint)
				if err != nil || leadershipOf(again) != leadershipOf(a.overview) {
					suspects[i] = nil
				}
			})
		}
		asking.Wait()
		answers = slices.DeleteFunc(suspects, func(a *answer) bool { return a == nil })
	}
	for _, a := range answers {
		a.steady = true
	}
}

// preference orders answers from the most to the least informative. An endpoint without a leader may be cut off
// from the majority.
func preference(a, b *answer) int {
	lacks := func(has bool) int {
		if has {
			return 0
		}
		return 1
	}
	x, y := a.overview, b.overview
	return cmp.Or(
		cmp.Compare(lacks(hasLeader(x)), lacks(hasLeader(y))),
		cmp.Compare(lacks(leadershipOf(x).member != 0), lacks(leadershipOf(y).member != 0)),
		cmp.Compare(count(x.GetInstances(), isDown), count(y.GetInstances(), isDown)),
	)
}

func fetch(ctx context.Context, via *connect.Dialer, endpoint string) (*statusv1.OverviewResponse, error) {
	conn, err := via.Dial(endpoint)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // the result is already known
	ctx, err = via.Login(ctx, conn)
	if grpcstatus.Code(err) == codes.InvalidArgument {
		return nil, failure.Wrap(failure.Config, "cannot log in", cluster.Cause(err))
	} else if err != nil {
		return nil, fmt.Errorf("cannot log in: %w", cluster.Cause(err))
	}
	request := &statusv1.OverviewRequest{Events: true, Details: true}
	overview, err := statusv1.NewClusterClient(conn).Overview(ctx, request)
	switch code := grpcstatus.Code(err); {
	case code == codes.DeadlineExceeded:
		return nil, errors.New("no response within --command-timeout")
	case errors.Is(err, rpctypes.ErrGRPCUserEmpty):
		return nil, failure.New(failure.Config, "auth is enabled: use --user, or --cert and --key")
	case code == codes.Unimplemented, err == nil && overview.GetVerdict() == nil:
		return nil, errors.New("not the client port of a supported Holdfast release; try `etcdctl endpoint status`")
	case err != nil:
		return nil, cluster.Cause(err)
	}
	return overview, nil
}

func hasLeader(overview *statusv1.OverviewResponse) bool {
	return slices.ContainsFunc(overview.GetInstances(), func(i *statusv1.Instance) bool { return i.GetRole() == statusv1.Role_ROLE_LEADER })
}
