package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// progressInterval is how often a replay asks whether its watch has caught up.
const progressInterval = 50 * time.Millisecond

var errUnprovable = errors.New("cannot prove that the history is complete")

// Events implements [Source].
func (c *Cluster) Events(ctx context.Context, q Query) iter.Seq2[*mvccpb.Event, error] {
	return Sequence(func(emit func(*mvccpb.Event) bool) error { return c.replay(ctx, q, nil, emit) })
}

// search is replay for a query whose last revision may not have changed its keys, so that no event
// shows that the watch is complete.
//
// A progress response shows that, but older versions of etcd send one while a watch is still catching
// up. For them search watches all keys instead, because every revision has changed some key.
func (c *Cluster) search(ctx context.Context, q Query, emit func(*mvccpb.Event) bool) error {
	if q.Keys == Prefix("") {
		return c.replay(ctx, q, nil, emit)
	}
	member, err := c.call(ctx, "read the version", pb.NewMaintenanceClient(c.Conn).Status, &pb.StatusRequest{})
	// Only versions whose progress responses are reliable have ever reserved that call for root.
	reserved := status.Code(err) == codes.PermissionDenied
	if err != nil && !reserved {
		return err
	}
	if reserved || reliableProgress(member.GetVersion()) {
		proved := true
		err := c.replay(ctx, q, func(header *pb.ResponseHeader) {
			// During an upgrade, another member may have an older version.
			proved = reserved || header.GetMemberId() == member.GetHeader().GetMemberId() ||
				atLeast(member.GetVersion(), 3, 7, 0)
		}, func(event *mvccpb.Event) bool {
			q.Since = event.GetKv().GetModRevision()
			return emit(event)
		})
		if err != nil || proved {
			return err
		}
	}
	err = c.replay(ctx, Query{Keys: Prefix(""), Since: q.Since, Until: q.Until}, nil, func(e *mvccpb.Event) bool {
		return !Contains(q.Keys, e.GetKv().GetKey()) || emit(e)
	})
	if errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		return fmt.Errorf("%w: on etcd %q that needs a user who may read all keys, "+
			"or an upgrade to at least 3.4.31 or 3.5.13", errUnprovable, member.GetVersion())
	}
	return err
}

// reliableProgress reports whether a version of etcd sends a progress response only after all earlier events.
func reliableProgress(version string) bool {
	return atLeast(version, 3, 5, 13) || atLeast(version, 3, 4, 31) && !atLeast(version, 3, 5, 0)
}

// atLeast compares a version with a major, minor and patch number. It is false for a pre-release.
func atLeast(version string, least ...int) bool {
	var numbers []int
	for part := range strings.SplitSeq(version, ".") {
		number, err := strconv.Atoi(part)
		if err != nil {
			return false
		}
		numbers = append(numbers, number)
	}
	return slices.Compare(numbers, least) >= 0
}

// replay passes past events to emit until that returns false, or an event shows that the query's Until
// has been reached. If progressed is not nil, a progress response also ends the replay, and progressed
// gets its header. The header of a response with events proves nothing.
func (c *Cluster) replay(
	ctx context.Context, q Query, progressed func(*pb.ResponseHeader), emit func(*mvccpb.Event) bool,
) error {
	var cut error
	// A new watch starts at revision, and repeats the events of it that were emitted.
	revision, emitted, repeated := q.Since+1, 0, 0
	err := c.receive(ctx, "read past changes", func(ctx context.Context) (func() (*pb.WatchResponse, error), error) {
		repeated = emitted
		return c.watch(ctx, q.Keys, revision, progressed != nil)
	}, func(response *pb.WatchResponse) bool {
		if response.GetCompactRevision() != 0 {
			cut = &CutError{Oldest: response.GetCompactRevision()}
			return false
		}
		if len(response.GetEvents()) == 0 {
			if progressed == nil || response.GetCreated() || response.GetHeader().GetRevision() < q.Until {
				return true
			}
			progressed(response.GetHeader())
			return false
		}
		for _, event := range response.GetEvents() {
			if at := event.GetKv().GetModRevision(); at != revision {
				revision, emitted, repeated = at, 0, 0
			}
			if repeated > 0 {
				repeated--
				continue
			}
			if emitted++; revision > q.Until || !emit(event) {
				return false
			}
		}
		return revision < q.Until || response.GetFragment()
	})
	return cmp.Or(err, cut)
}

// watch opens a watch that ends with ctx, and returns a function that receives its next response.
func (c *Cluster) watch(
	ctx context.Context, keys api.Range, start int64, askProgress bool,
) (func() (*pb.WatchResponse, error), error) {
	if c.RequireLeader {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
	}
	stream, err := pb.NewWatchClient(c.Conn).Watch(api.IgnoringFence(ctx))
	if err != nil {
		return nil, err
	}
	// Fragments save memory, but etcd's time to make them grows with the square of the events in each.
	create := &pb.WatchCreateRequest{
		Key: []byte(keys.Key), RangeEnd: []byte(keys.End), StartRevision: start, Fragment: c.holdfast,
	}
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
	_ = stream.Send(request) // Recv returns the error
	return func() (*pb.WatchResponse, error) {
		response, err := stream.Recv()
		switch reason := response.GetCancelReason(); {
		case errors.Is(err, io.EOF):
			return nil, status.Error(codes.Unavailable, "the cluster closed the watch")
		case strings.Contains(reason, rpctypes.ErrPermissionDenied.Error()):
			return nil, rpctypes.ErrGRPCPermissionDenied
		case response.GetCanceled() && response.GetCompactRevision() == 0:
			c.Reset() // the token may have expired
			return nil, status.Errorf(codes.Unavailable, "the cluster cancelled the watch: %s", reason)
		case response.GetCreated() && askProgress:
			go requestProgress(ctx, stream)
		}
		return response, err
	}, nil
}

// requestProgress repeats its request until ctx ends, because a watch that is catching up may ignore it.
func requestProgress(ctx context.Context, stream pb.Watch_WatchClient) {
	request := &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
	}
	for clock.Pause(ctx, progressInterval) == nil {
		_ = stream.Send(request) // Recv returns the error
	}
}
