package history

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/clock"
)

// progressInterval is how often a replay asks whether its watch has caught up.
const progressInterval = 50 * time.Millisecond

// Events implements [Source].
func (c *Cluster) Events(ctx context.Context, q Query) iter.Seq2[*mvccpb.Event, error] {
	return Sequence(func(emit func(*mvccpb.Event) bool) error {
		q, err := c.bound(ctx, q)
		if err != nil || q.Since >= q.Until {
			return err
		}
		return c.replay(ctx, q, emit)
	})
}

// replay passes past events to emit until that returns false. The query must have an Until.
func (c *Cluster) replay(ctx context.Context, q Query, emit func(*mvccpb.Event) bool) error {
	var cut error
	// A new watch starts at revision, and repeats the events of it that were emitted.
	revision, emitted, repeated := q.Since+1, 0, 0
	err := receive(ctx, c, "read past changes", func(ctx context.Context) (func() (*pb.WatchResponse, error), error) {
		repeated = emitted
		return c.watch(ctx, q, revision)
	}, func(response *pb.WatchResponse) bool {
		if response.GetCompactRevision() != 0 {
			cut = &CutError{Oldest: response.GetCompactRevision()}
			return false
		}
		if len(response.GetEvents()) == 0 {
			return response.GetCreated() || response.GetHeader().GetRevision() < q.Until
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
func (c *Cluster) watch(ctx context.Context, q Query, start int64) (func() (*pb.WatchResponse, error), error) {
	stream, err := pb.NewWatchClient(c.Client).Watch(metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader))
	if err != nil {
		return nil, err
	}
	create := &pb.WatchCreateRequest{Key: []byte(q.Keys.Key), RangeEnd: []byte(q.Keys.End), StartRevision: start, Fragment: true}
	if q.OnlyDeletions {
		create.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}
	}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns the error
	return func() (*pb.WatchResponse, error) {
		response, err := stream.Recv()
		switch reason := response.GetCancelReason(); {
		case errors.Is(err, io.EOF):
			return nil, status.Error(codes.Unavailable, "the cluster closed the watch")
		case strings.Contains(reason, rpctypes.ErrPermissionDenied.Error()):
			return nil, rpctypes.ErrGRPCPermissionDenied
		case response.GetCanceled() && response.GetCompactRevision() == 0:
			c.Client.Reset() // the token may have expired
			return nil, status.Errorf(codes.Unavailable, "the cluster cancelled the watch: %s", reason)
		case response.GetCreated():
			go requestProgress(ctx, stream)
		}
		return response, err
	}, nil
}

// requestProgress repeats its request until ctx ends, because a watch that is catching up may ignore it.
func requestProgress(ctx context.Context, stream pb.Watch_WatchClient) {
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	for clock.Pause(ctx, progressInterval) == nil {
		_ = stream.Send(request) // Recv returns the error
	}
}
