package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// Cluster is a running cluster. It is the [Source] of the revisions that it has not compacted, and the
// destination of a [Plan]. It needs no permission beyond that for the keys in question. It is not safe for
// concurrent use.
type Cluster struct {
	Conn grpc.ClientConnInterface
	// Retry calls attempt, which waits for one response. It limits the wait, and may repeat an attempt
	// after a transient error.
	Retry func(ctx context.Context, action string, attempt func(context.Context) error) error
	// Reset is called after the cluster has cancelled a watch, so that the next attempt can log in again.
	Reset func()
	// RequireLeader makes a watch fail at a member without a leader, so that Retry can try another.
	RequireLeader bool
	// User is the name under which the calls are made, or empty if there is none or it is unknown.
	User string

	// What head has last seen. generation is 0 if the cluster does not report it, and holdfast is set if
	// it has the History service.
	id, generation uint64
	revision       int64
	holdfast       bool
	copy           *historyv1.Copy
	fenced, behind bool
}

// Fenced reports whether the last read has shown the fence of a promotion or a migration. Reads of etcd do not show it.
func (c *Cluster) Fenced() bool { return c.fenced }

// Behind reports whether a read has found that the cluster copies another, and may lack its latest writes.
func (c *Cluster) Behind() bool { return c.behind }

// Copy returns nil unless the last read has shown that the cluster's history was copied from another.
func (c *Cluster) Copy() *historyv1.Copy { return c.copy }

// LabelsUndos reports whether the last read came from a release that records the undos that it applies.
// The same releases report their generation.
func (c *Cluster) LabelsUndos() bool { return c.generation != 0 }

// ErrReplaced is returned if the cluster is no longer the one that was read.
var ErrReplaced = errors.New("the cluster was restored meanwhile, or the endpoints belong to different clusters")

// View implements [Source].
func (c *Cluster) View(ctx context.Context, at When, keys api.Range, use func(State) error) error {
	head, err := c.head(ctx, keys)
	if err != nil {
		return err
	}
	point := Point{Revision: head}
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
	point.ClusterID = c.id
	return use(&clusterState{cluster: c, point: point, keys: keys})
}

// head returns the revision of a linearizable read of the first of the keys. It returns ErrReplaced if
// the cluster does not continue the history that the last call saw.
func (c *Cluster) head(ctx context.Context, keys api.Range) (int64, error) {
	count := &pb.RangeRequest{Key: []byte(keys.Key), CountOnly: true}
	count.Serializable = c.behind // each refusal takes seconds
	if keys.Key == noLimit {      // a fence lets the count of this key pass, unless it is written as a range
		count.RangeEnd = []byte(keys.Key + "\x00")
	}
	response, err := c.call(ctx, "read keys", pb.NewKVClient(c.Conn).Range, count)
	c.fenced = errors.Is(err, api.ErrFenced)
	c.behind = c.behind || errors.Is(err, api.ErrBehind)
	if status.Code(err) == codes.FailedPrecondition { // a fenced primary or a lagging standby still has a history
		count.Serializable = true
		response, err = c.call(ctx, "read keys", pb.NewKVClient(c.Conn).Range, count)
	}
	if err != nil {
		return 0, err
	}
	request := &historyv1.ResolveTimeRequest{Time: &historyv1.ResolveTimeRequest_AgoMs{}}
	now, err := c.call(ctx, "identify the cluster", historyv1.NewHistoryClient(c.Conn).ResolveTime, request)
	if err != nil && status.Code(err) != codes.Unimplemented {
		return 0, err
	}
	c.holdfast = err == nil
	c.copy = now.GetCopy()
	header := response.GetHeader()
	generation := cmp.Or(now.GetGeneration(), c.generation)
	c.id = cmp.Or(c.id, header.GetClusterId())
	c.generation = cmp.Or(c.generation, generation)
	if header.GetClusterId() != c.id || generation != c.generation || header.GetRevision() < c.revision {
		return 0, ErrReplaced
	}
	c.revision = header.GetRevision()
	return c.revision, nil
}

// ErrFuture is returned, wrapped, for a revision that a cluster has not reached.
var ErrFuture = errors.New("does not exist yet")

func futureRevision(asked, head int64) error {
	return fmt.Errorf("revision %d %w: the cluster is at revision %d", asked, ErrFuture, head)
}

// Space is what a member reports about its database.
type Space struct {
	// QuotaBytes is 0 before etcd 3.6.
	UsedBytes, QuotaBytes int64
	// Alarm is set while the cluster refuses puts for lack of space.
	Alarm bool
}

// Space returns the zero Space if the member refuses the request or ctx ends.
func (c *Cluster) Space(ctx context.Context) Space {
	response, _ := pb.NewMaintenanceClient(c.Conn).Status(ctx, &pb.StatusRequest{}) // nil after an error
	isAlarm := func(text string) bool { return strings.Contains(text, pb.AlarmType_NOSPACE.String()) }
	return Space{
		UsedBytes: response.GetDbSizeInUse(), QuotaBytes: response.GetDbSizeQuota(),
		Alarm: slices.ContainsFunc(response.GetErrors(), isAlarm),
	}
}

// Readable returns the keys that the user may read. Users may ask that about themselves.
func (c *Cluster) Readable(ctx context.Context) (api.Ranges, error) {
	return c.permitted(ctx, authpb.Permission_READ)
}

// permitted returns the keys for which the user has one kind of permission, READ or WRITE.
func (c *Cluster) permitted(ctx context.Context, kind authpb.Permission_Type) (api.Ranges, error) {
	auth := pb.NewAuthClient(c.Conn)
	found, err := c.call(ctx, "read the user's roles", auth.UserGet, &pb.AuthUserGetRequest{Name: c.User})
	if err != nil {
		return nil, err
	}
	if slices.Contains(found.GetRoles(), "root") {
		return api.Ranges{Prefix("")}, nil
	}
	var ranges []api.Range
	for _, name := range found.GetRoles() {
		role, err := c.call(ctx, "read the user's permissions", auth.RoleGet, &pb.AuthRoleGetRequest{Role: name})
		if err != nil {
			return nil, err
		}
		for _, p := range role.GetPerm() {
			if p.GetPermType() == kind || p.GetPermType() == authpb.Permission_READWRITE {
				first := max(string(p.GetKey()), noLimit)
				ranges = append(ranges, api.Range{Key: first, End: string(p.GetRangeEnd())})
			}
		}
	}
	return api.MergeRanges(ranges), nil
}

// call makes a unary call that is safe to repeat.
func (c *Cluster) call[Request, Response any](ctx context.Context, action string,
	method func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) (response Response, err error) {
	err = c.Retry(ctx, action, func(ctx context.Context) (err error) {
		response, err = method(ctx, request)
		return canonical(err)
	})
	return response, err
}

// canonical returns etcd's own form of the errors on which this package acts. Their other forms have a
// code that invites a retry.
func canonical(err error) error {
	s := status.Convert(err)
	// gRPC refuses a request that is much too large before the cluster does.
	if s.Code() == codes.ResourceExhausted && strings.Contains(s.Message(), "larger than max") {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	// etcd's grpc-proxy keeps only the text.
	for _, known := range []error{
		rpctypes.ErrGRPCTooManyOps, rpctypes.ErrGRPCRequestTooLarge, rpctypes.ErrGRPCCompacted, rpctypes.ErrGRPCNoSpace,
		rpctypes.ErrGRPCLeaseNotFound, rpctypes.ErrGRPCLeaseExist, rpctypes.ErrGRPCPermissionDenied,
	} {
		if s.Code() == codes.Unknown && s.Message() == rpctypes.ErrorDesc(known) {
			return known
		}
	}
	return err
}

// receive passes the responses of a stream to handle until that returns false, and returns the stream's error,
// which may be io.EOF. After a transient error it calls open again, which must continue after what handle got.
// The time that handle takes does not count towards the limit of Cluster.Retry.
func (c *Cluster) receive[Response any](ctx context.Context, action string,
	open func(context.Context) (next func() (Response, error), err error), handle func(Response) bool,
) error {
	var next func() (Response, error)
	streaming, cancel := context.WithCancel(ctx)
	defer func() { cancel() }()
	for {
		var response Response
		err := c.Retry(ctx, action, func(attempt context.Context) (err error) {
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
