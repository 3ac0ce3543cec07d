package connect

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// Transient reports whether err is a gRPC error that may go away on a retry.
func Transient(err error) bool {
	s, ok := status.FromError(err)
	if !ok || err == nil {
		return false
	}
	switch s.Code() {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Aborted, codes.Internal, codes.Unknown, codes.ResourceExhausted:
		return !errors.Is(err, rpctypes.ErrGRPCNoSpace)
	default:
		return needsLogin(err) || needsOtherMember(err)
	}
}

// needsOtherMember reports whether a member refused a call that another may serve, because it is a learner
// or its database is damaged. A CORRUPT alarm has the same code as damage, but applies to the whole cluster.
func needsOtherMember(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCNotSupportedForLearner) ||
		status.Code(err) == codes.DataLoss && !errors.Is(err, rpctypes.ErrGRPCCorrupt)
}

const warnEvery = 10 * time.Second

var retryBackoff = clock.Backoff{First: 20 * time.Millisecond, Max: 500 * time.Millisecond}

// Retry calls attempt until it succeeds, fails with an error that is not [Transient], or ctx ends.
// It logs failures at most every 10 s, as "cannot ACTION". attempt must be safe to repeat.
func Retry(ctx context.Context, logger *slog.Logger, action string, attempt func() error) error {
	warnings := rate.Sometimes{Interval: warnEvery}
	for retries := 0; ; retries++ {
		began := time.Now()
		err := attempt()
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		if !Transient(err) {
			return err
		}
		warnings.Do(func() { logger.WarnContext(ctx, "cannot "+action+"; retrying", "error", cluster.Cause(err)) })
		if time.Since(began) > warnEvery { // reset the backoff after a stream that worked for a while
			retries = 0
		}
		if err := clock.Pause(ctx, retryBackoff.Delay(retries)); err != nil {
			return err
		}
	}
}

// Check returns an error unless an endpoint answers and accepts the credentials. It tries each endpoint
// once, so that a command can fail on wrong flags before it starts to retry. timeout limits all attempts
// together; 0 means no limit.
func (c *Client) Check(ctx context.Context, timeout time.Duration) (err error) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	for range c.conns {
		attempt, cancel := context.WithTimeout(ctx, CallTimeout)
		_, err = pb.NewClusterClient(c).MemberList(attempt, &pb.MemberListRequest{})
		if cancel(); !Transient(err) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("cannot use the cluster: %w", cluster.Cause(err))
	}
	return nil
}

// CallTimeout limits each attempt of [Call]. One call takes up to five round trips, and the next attempt reuses the
// connection and the login. A limit on several calls comes from [Client.Wait].
const CallTimeout = 10 * time.Second

// Call makes a unary call that is safe to repeat, with [Retry] and [CallTimeout].
func Call[Request, Response, Option any](ctx context.Context, logger *slog.Logger, action string,
	method func(context.Context, Request, ...Option) (Response, error), request Request,
) (response Response, err error) {
	err = Retry(ctx, logger, action, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, CallTimeout)
		defer cancel()
		response, err = method(ctx, request)
		return err
	})
	return response, err
}
