package history

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/access"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/timing"
)

// Cluster is a running cluster. It is the [Source] of the revisions that it has not compacted, and the
// destination of a [Plan]. It needs no permission beyond that for the keys in question.
type Cluster struct {
	Client *connect.Client
	Logger *slog.Logger
	// Timeout limits the wait for each response, including retries. 0 means no limit.
	Timeout time.Duration
}

// View implements [Source].
func (c *Cluster) View(ctx context.Context, at When, keys access.Range, use func(State) error) error {
	head, err := c.head(ctx, keys)
	if err != nil {
		return err
	}
	point := Point{Revision: head.GetRevision()}
	switch {
	case at.Revision > point.Revision:
		return futureRevision(at.Revision, point.Revision)
	case at.Revision != 0:
		point.Revision = at.Revision
	case !at.Time.IsZero():
		if point, err = c.resolve(ctx, at); err != nil {
			return err
		}
	}
	point.ClusterID = head.GetClusterId()
	return use(&clusterState{cluster: c, point: point, keys: keys})
}

// head returns the header of a linearizable read of the first of the keys.
func (c *Cluster) head(ctx context.Context, keys access.Range) (*pb.ResponseHeader, error) {
	response, err := call(ctx, c, "read keys", pb.NewKVClient(c.Client).Range, &pb.RangeRequest{Key: []byte(keys.Key), CountOnly: true})
	return response.GetHeader(), err
}

func futureRevision(asked, head int64) error {
	return fmt.Errorf("revision %d does not exist yet: the cluster is at revision %d", asked, head)
}

// resolve returns the revision that the cluster had at a time.
func (c *Cluster) resolve(ctx context.Context, at When) (Point, error) {
	request := &historyv1.ResolveTimeRequest{Time: &historyv1.ResolveTimeRequest_UnixMs{UnixMs: max(at.Time.UnixMilli(), 1)}}
	if at.Ago != 0 {
		request.Time = &historyv1.ResolveTimeRequest_AgoMs{AgoMs: max(at.Ago.Milliseconds(), 1)}
	}
	r, err := call(ctx, c, "look up the time", historyv1.NewHistoryClient(c.Client).ResolveTime, request)
	point := Point{Revision: max(r.GetRevision(), r.GetCompactRevision()), Time: time.UnixMilli(r.GetUnixMs())}
	point.SameSecond = r.GetMaxRevision() - point.Revision
	switch {
	case status.Code(err) == codes.Unimplemented:
		err = errors.New(`this cluster, etcd or an earlier Holdfast, does not record times: pass a revision from "holdfast history", or a backup with --from`)
	case err != nil:
	case r.GetUnixMs() > r.GetNowUnixMs():
		err = fmt.Errorf("%s is in the future: the cluster's clock shows %s", FormatTime(point.Time), FormatTime(time.UnixMilli(r.GetNowUnixMs())))
	case r.GetMaxRevision() < r.GetCompactRevision():
		err = fmt.Errorf("%s is too long ago: %w", FormatTime(point.Time), &CutError{Oldest: r.GetCompactRevision()})
	case r.GetUncertain():
		err = fmt.Errorf(`the revision at %s is uncertain: it was between %d and %d; choose one with "holdfast history" and pass it instead`,
			FormatTime(point.Time), r.GetRevision(), r.GetMaxRevision())
	}
	return point, err
}

// Space returns the bytes that a member's database uses, and its quota. Both are 0 if the member refuses the
// request or does not answer promptly, and the quota is 0 before etcd 3.6.
func (c *Cluster) Space(ctx context.Context) (usedBytes, quotaBytes int64) {
	const timeout = 3 * timing.T
	ctx, cancel := context.WithTimeout(ctx, c.Client.Wait(timeout))
	defer cancel()
	response, err := pb.NewMaintenanceClient(c.Client).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return 0, 0
	}
	return response.GetDbSizeInUse(), response.GetDbSizeQuota()
}

// Readable returns the keys that the client's user may read. Users may ask that about themselves.
func (c *Cluster) Readable(ctx context.Context) (access.Ranges, error) {
	auth := pb.NewAuthClient(c.Client)
	found, err := call(ctx, c, "read the user's roles", auth.UserGet, &pb.AuthUserGetRequest{Name: c.Client.User()})
	if err != nil {
		return nil, err
	}
	var ranges []access.Range
	for _, name := range found.GetRoles() {
		role, err := call(ctx, c, "read the user's permissions", auth.RoleGet, &pb.AuthRoleGetRequest{Role: name})
		if err != nil {
			return nil, err
		}
		for _, p := range role.GetPerm() {
			if p.GetPermType() != authpb.Permission_WRITE {
				ranges = append(ranges, access.Range{Key: max(string(p.GetKey()), noLimit), End: string(p.GetRangeEnd())})
			}
		}
	}
	return access.Merge(ranges), nil
}

// retry repeats attempt after transient errors until the cluster's Timeout. Its error is never transient.
func (c *Cluster) retry(ctx context.Context, action string, attempt func(context.Context) error) error {
	limited := ctx
	if c.Timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, c.Timeout)
		defer cancel()
	}
	cause := errors.New("no response")
	err := connect.Retry(limited, c.Logger, action, func() error {
		err := attempt(limited)
		if connect.Transient(err) && limited.Err() == nil {
			cause = cluster.Cause(err)
		}
		// gRPC refuses a request that is much too large before the cluster does, with a code that invites a retry.
		if status.Code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max") {
			return rpctypes.ErrGRPCRequestTooLarge
		}
		return err
	})
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return fmt.Errorf("cannot %s within --command-timeout (%v): %w", action, c.Timeout, cause)
	}
	return err
}

// call makes a unary call that is safe to repeat.
func call[Request, Response any](ctx context.Context, c *Cluster, action string,
	method func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) (response Response, err error) {
	err = c.retry(ctx, action, func(ctx context.Context) (err error) {
		response, err = method(ctx, request)
		return err
	})
	return response, err
}

// receive passes the responses of a stream to handle until that returns false, and returns the stream's error,
// which may be io.EOF. After a transient error it calls open again, which must continue after what handle got.
// The time that handle takes does not count towards the cluster's Timeout.
func receive[Response any](ctx context.Context, c *Cluster, action string,
	open func(context.Context) (next func() (Response, error), err error), handle func(Response) bool,
) error {
	var next func() (Response, error)
	streaming, cancel := context.WithCancel(ctx)
	defer func() { cancel() }()
	for {
		var response Response
		err := c.retry(ctx, action, func(attempt context.Context) (err error) {
			defer context.AfterFunc(attempt, cancel)()
			if next == nil {
				next, err = open(streaming)
			}
			if err == nil {
				response, err = next()
			}
			if err != nil {
				cancel()
				next = nil
				streaming, cancel = context.WithCancel(ctx)
			}
			return err
		})
		if err != nil || !handle(response) {
			return err
		}
	}
}
