package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/history"
)

// Everything returns a watch of all keys from the first revision.
func Everything(name string, prev bool) *history.Watch {
	return &history.Watch{Name: name, Key: "\x00", End: "\x00", Start: 1, WantsPrev: prev}
}

var errEnded = errors.New("the watch ended")

// Watch records a watch until ctx is done. It uses clientv3, which resumes after a broken stream.
// If progress is not 0, it requests a progress notification at that interval.
func (w *Workload) Watch(ctx context.Context, c Client, h *history.Watch, progress time.Duration) {
	w.AddWatch(h)
	options := []clientv3.OpOption{clientv3.WithRev(h.Start)}
	if h.End != "" {
		options = append(options, clientv3.WithRange(h.End))
	}
	if h.WantsPrev {
		options = append(options, clientv3.WithPrevKV())
	}
	if h.NoPut {
		options = append(options, clientv3.WithFilterPut())
	}
	if h.NoDelete {
		options = append(options, clientv3.WithFilterDelete())
	}
	responses := c.Client.Watch(ctx, h.Key, options...)
	if progress != 0 {
		go func() {
			for clock.Pause(ctx, progress) == nil {
				_ = c.RequestProgress(ctx) // an individual request may go unanswered
			}
		}()
	}
	for r := range responses {
		at := w.Now()
		if err := r.Err(); err != nil {
			h.Finish(err, r.CompactRevision)
			return
		}
		if d, ok := delivery(at, r.Header.Revision, events(r.Events), r.IsProgressNotify()); ok {
			h.Add(d)
		}
	}
	if ctx.Err() == nil {
		h.Finish(errEnded, 0)
	}
}

type events []*clientv3.Event

func delivery(at time.Duration, revision int64, list events, bookmark bool) (history.Delivery, bool) {
	d := history.Delivery{At: at, Revision: revision, Bookmark: bookmark}
	for _, e := range list {
		d.Events = append(d.Events, event(e))
	}
	return d, bookmark || len(list) > 0
}

func event(e *mvccpb.Event) history.Event {
	out := history.Event{KV: key(e.Kv), Deleted: e.Type == mvccpb.Event_DELETE}
	if e.PrevKv != nil {
		kv := key(e.PrevKv)
		out.Prev = &kv
	}
	return out
}

// Past repeatedly starts a new short-lived watch from a recent revision until ctx is done.
func (w *Workload) Past(ctx context.Context, c Client) {
	rng := w.rand(c.Name)
	for n := 0; ctx.Err() == nil; n++ {
		const back, longest = 300, int64(4 * time.Second)
		start := max(1, w.Newest()-rng.Int64N(back))
		h := &history.Watch{Name: fmt.Sprintf("%s#%d", c.Name, n), Key: "\x00", End: "\x00", Start: start, WantsPrev: rng.IntN(2) == 0}
		if rng.IntN(3) == 0 {
			h.Key, h.End = sharedKey(rng), ""
		}
		h.NoPut, h.NoDelete = rng.IntN(5) == 0, rng.IntN(5) == 0
		bounded, cancel := context.WithTimeout(ctx, time.Duration(rng.Int64N(longest)))
		w.Watch(bounded, c, h, 200*time.Millisecond)
		<-bounded.Done() // do not spin if the watch was compacted
		cancel()
	}
}

// Bare records watches over a plain gRPC stream, without clientv3. When the stream ends, a new
// watch resumes after the last covered revision. ended, which may be nil, receives the error only
// if the watch had been created, because connecting to a restarted process fails briefly. It is not
// called for a watch that ends as compacted, which the history checker compares with the compactions.
func (w *Workload) Bare(ctx context.Context, c Client, prev bool, ended func(error)) {
	next := int64(1)
	for n := 0; ctx.Err() == nil; n++ {
		h := &history.Watch{Name: fmt.Sprintf("%s#%d", c.Name, n), Key: "\x00", End: "\x00", Start: next, WantsPrev: prev}
		created, err := w.bare(ctx, c, h)
		if ctx.Err() != nil {
			return
		}
		if created && ended != nil && !errors.Is(err, rpctypes.ErrCompacted) {
			ended(err)
		}
		next = h.Next()
		_ = clock.Pause(ctx, pauseAfterFailure)
	}
}

func (w *Workload) bare(ctx context.Context, c Client, h *history.Watch) (created bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(ctx)
	if err != nil {
		return false, err
	}
	create := &pb.WatchCreateRequest{Key: []byte(h.Key), RangeEnd: []byte(h.End), StartRevision: h.Start, PrevKv: h.WantsPrev, WatchId: 7}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return false, err
	}
	for {
		r, err := stream.Recv()
		if err != nil {
			h.Finish(err, 0)
			return created, err
		}
		at := w.Now()
		if r.Canceled {
			if err = errors.New(r.CancelReason); r.CompactRevision != 0 {
				err = rpctypes.ErrCompacted
			}
			h.Finish(err, r.CompactRevision)
			return created, err
		}
		if r.Created {
			w.AddWatch(h)
			created = true
			continue
		}
		list := make(events, len(r.Events))
		copy(list, r.Events)
		if d, ok := delivery(at, r.Header.Revision, list, len(list) == 0); ok {
			h.Add(d)
		}
	}
}

// Compact compacts periodically, never beyond the revision that the given watches have seen.
func (w *Workload) Compact(ctx context.Context, c Client, every time.Duration, watches []*history.Watch) {
	const behind = 100
	last := int64(0)
	for clock.Pause(ctx, every) == nil {
		to := w.Newest() - behind
		for _, h := range watches {
			seen, _ := h.Seen()
			to = min(to, seen)
		}
		if to <= last || w.KeepsHistory.Load() {
			continue
		}
		w.AddCompaction(history.Compaction{Revision: to, Call: w.Now()})
		bounded, cancel := context.WithTimeout(ctx, OpTimeout)
		if _, err := c.Client.Compact(bounded, to); err == nil {
			last = to
		}
		cancel()
	}
}
