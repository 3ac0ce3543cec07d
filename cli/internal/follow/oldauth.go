package follow

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// scrapeInterval is the time between reads of /metrics, and the timeout of each.
	scrapeInterval = 5 * timing.T
	scrapeBytesMax = 4 << 20
)

// oldAuthPoll finds the auth changes of etcd 3.4, which has no AuthStatus call.
type oldAuthPoll struct {
	// scraped is the time of the last attempt to read /metrics.
	scraped time.Time
	// confirmed is when the metrics or a snapshot last showed that the known passwords are current.
	confirmed time.Time
}

// isCurrent reports whether the source shows no change from known.
func (p *oldAuthPoll) isCurrent(ctx context.Context, s *Source, known *Auth) (bool, error) {
	same, err := s.sameAuth(ctx, known)
	if err != nil || !same || len(known.Users) == 0 { // without users there is no password, and auth is off
		return same, err
	}
	if !known.Enabled() { // enabling is the one change that does not raise the auth revision
		if enabled, err := s.requiresLogin(ctx); enabled || err != nil {
			return false, err
		}
	}
	if time.Since(p.scraped) < s.Client.Wait(scrapeInterval) {
		return true, nil
	}
	revision, ok := s.scrapeAuthRevision(ctx)
	p.scraped = time.Now()
	if ok {
		p.confirmed = p.scraped
	}
	return revision <= known.Revision(), nil
}

// blindFor reports whether the passwords have not been confirmed for the given time. 0 means no limit.
func (p *oldAuthPoll) blindFor(limit time.Duration) bool {
	return limit > 0 && time.Since(p.confirmed) >= limit
}

// requiresLogin reports whether auth is enabled, which shows in the error for a login without a name.
func (s *Source) requiresLogin(ctx context.Context) (bool, error) {
	login := pb.NewAuthClient(s.Client).Authenticate
	_, err := connect.Call(ctx, s.Logger, "read the auth setting", login, &pb.AuthenticateRequest{})
	switch {
	case errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled):
		return false, nil
	case errors.Is(err, rpctypes.ErrGRPCAuthFailed):
		return true, nil
	}
	return false, err
}

// scrapeAuthRevision reads the auth revision from /metrics. ok is false if the endpoint does not serve it.
func (s *Source) scrapeAuthRevision(ctx context.Context) (revision uint64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, s.Client.Wait(scrapeInterval))
	defer cancel()
	response, err := s.Client.Get(ctx, s.Client.Endpoint(), "/metrics")
	if err != nil {
		return 0, false
	}
	defer response.Body.Close()
	for lines := bufio.NewScanner(io.LimitReader(response.Body, scrapeBytesMax)); lines.Scan(); {
		if text, found := strings.CutPrefix(lines.Text(), "etcd_debugging_auth_revision "); found {
			value, err := strconv.ParseFloat(text, 64)
			return uint64(value), err == nil && value > 0 // etcd's grpc-proxy has no auth store to report
		}
	}
	return 0, false
}
