package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// watcher turns a watch on all keys into whole revisions.
//
// Each watch starts at the last revision that was assembled, not at the next. Its digest then shows whether
// the source still has the same history. It also means that no undelivered event is ever read at the compact
// revision, where older releases of etcd omit deletions.
type watcher struct {
	follower *Follower
	// revision is the last one assembled, and digest its Digest.
	revision int64
	digest   uint64
	// checkOnly ends the watch with errMatched, or another error, at the first revision.
	checkOnly bool
	// verifying is set once Options.Verify has been called.
	verifying bool
	// partial holds the events of a revision that the next fragment may continue.
	partial []*mvccpb.Event
	// idleSince is when the watcher began to wait for a response, in Unix nanoseconds, or 0.
	idleSince atomic.Int64
}

func (w *watcher) run(ctx context.Context) error {
	var opened time.Time
	return connect.Retry(ctx, w.follower.source.Logger, "watch the source", func() error {
		if _, err := w.follower.head(ctx); err != nil {
			return err
		}
		if !opened.IsZero() && !w.checkOnly {
			if err := w.confirm(ctx, opened); err != nil {
				return err
			}
		}
		opened = time.Now()
		err := w.watch(ctx)
		if w.verifying && connect.Transient(err) {
			return fmt.Errorf("%w: %s", ErrInterrupted, status.Convert(err).Message())
		}
		return err
	})
}

// confirm checks that the source was not restored since the broken watch was opened.
func (w *watcher) confirm(ctx context.Context, opened time.Time) error {
	f := w.follower
	if f.generation != nil {
		if continues, err := f.source.Continues(ctx, f.generation, opened); continues || err != nil {
			return err
		}
	}
	if f.options.Confirm == nil {
		return nil
	}
	return f.options.Confirm(ctx, w.revision)
}

// requiringLeader makes a call fail instead of being served without a quorum.
func requiringLeader(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
}

// watch runs one stream until it fails.
func (w *watcher) watch(ctx context.Context) error {
	// Fragments save memory, but etcd's time to make them grows with the square of a revision's events.
	holdfast := w.follower.generation != nil
	streaming, cancel := context.WithCancel(api.IgnoringFence(requiringLeader(ctx)))
	guarded := make(chan struct{})
	go func() { defer close(guarded); w.guard(streaming); cancel() }()
	defer func() { cancel(); <-guarded }()
	stream, err := pb.NewWatchClient(w.follower.source.Client).Watch(streaming)
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: max(w.revision, 1),
		Fragment: holdfast,
	}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns the error
	for w.partial = nil; ; {
		w.idleSince.Store(time.Now().UnixNano())
		response, err := stream.Recv()
		w.idleSince.Store(0)
		if errors.Is(err, io.EOF) {
			return status.Error(codes.Unavailable, "the source closed the watch")
		}
		if err == nil {
			err = w.handle(ctx, response)
		}
		if err != nil {
			return err
		}
	}
}

// stallMax is how long a watch may stay silent while the source is known to have later revisions.
const stallMax = 10 * timing.T

// pollBytesMax is more than the polls receive in that time. Any more is a large response that is still arriving.
const pollBytesMax = 64 << 10

// guard returns when ctx ends or the watch stalls, as it does on a member that has stopped applying.
func (w *watcher) guard(ctx context.Context) {
	f := w.follower
	for {
		since, behind := w.idleSince.Load(), f.newest.Load() > f.received.Load()
		pause, received := time.Second, f.source.Client.Received()
		suspect := behind && since != 0
		if suspect {
			pause = f.source.Client.Wait(stallMax)
		}
		if clock.Pause(ctx, pause) != nil {
			return
		}
		if suspect && w.idleSince.Load() == since && f.source.Client.Received()-received <= pollBytesMax {
			f.source.Client.Reset()
			return
		}
	}
}

func (w *watcher) handle(ctx context.Context, response *pb.WatchResponse) error {
	if id := response.GetHeader().GetClusterId(); id != 0 {
		if err := w.follower.checkCluster(id); err != nil {
			return err
		}
	}
	switch reason := response.GetCancelReason(); {
	case response.GetCompactRevision() != 0:
		return fmt.Errorf("%w: the copy is at revision %d and the source compacted at %d", ErrCompacted, w.revision, response.GetCompactRevision())
	case response.GetCanceled() && strings.Contains(reason, rpctypes.ErrPermissionDenied.Error()):
		w.follower.source.Client.Reset()
		return w.refused(ctx)
	case response.GetCanceled():
		w.follower.source.Client.Reset()
		return status.Errorf(codes.Unavailable, "the source cancelled the watch: %s", reason)
	}
	if verify := w.follower.options.Verify; verify != nil && !w.verifying {
		w.verifying = true
		if err := verify(ctx); err != nil {
			return err
		}
		close(w.follower.verified)
	}
	batch, err := w.assemble(ctx, response, time.Now())
	if err != nil || len(batch) == 0 {
		return err
	}
	w.follower.received.Store(w.revision)
	select {
	case w.follower.batches <- batch:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// refused returns the error for a watch that was denied. Older releases of etcd also deny a watch
// whose token has expired, so a read of the same range decides whether to retry.
func (w *watcher) refused(ctx context.Context) error {
	source := w.follower.source
	request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true}
	if _, err := connect.Call(ctx, source.Logger, "read the source", pb.NewKVClient(source.Client).Range, request); err != nil {
		return err
	}
	return status.Error(codes.Unavailable, "the source refused the watch's token")
}

// assemble returns the revisions that the response completes.
func (w *watcher) assemble(ctx context.Context, response *pb.WatchResponse, now time.Time) (batch []Record, err error) {
	for _, event := range response.GetEvents() {
		if len(w.partial) > 0 && event.GetKv().GetModRevision() != w.partial[0].GetKv().GetModRevision() {
			if batch, err = w.complete(ctx, batch, now); err != nil {
				return nil, err
			}
		}
		w.partial = append(w.partial, event)
	}
	if len(response.GetEvents()) > 0 && !response.GetFragment() {
		return w.complete(ctx, batch, now)
	}
	return batch, nil
}

// complete appends the revision in w.partial to batch, unless it is the one at which the watch began.
func (w *watcher) complete(ctx context.Context, batch []Record, now time.Time) ([]Record, error) {
	events := w.partial
	w.partial = nil
	switch revision, digest := events[0].GetKv().GetModRevision(), Digest(events); {
	case revision == w.revision+1 && w.checkOnly:
		return nil, fmt.Errorf("%w: revision %d is empty", ErrDiverged, w.revision)
	case revision == w.revision+1:
		w.revision, w.digest = revision, digest
		return append(batch, Record{Kind: KindRevision, Revision: revision, Time: now, Events: events}), nil
	case revision > w.revision:
		return nil, fmt.Errorf("%w: revision %d follows revision %d", ErrCompacted, revision, w.revision)
	case revision < w.revision:
		return nil, fmt.Errorf("%w: revision %d follows revision %d", ErrDiverged, revision, w.revision)
	case w.checkOnly:
		return nil, cmp.Or(w.follower.source.compare(ctx, revision, w.digest, digest), errMatched)
	default:
		return batch, w.follower.source.compare(ctx, revision, w.digest, digest)
	}
}
