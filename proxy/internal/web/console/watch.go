package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/status"
)

// tail streams the changes of a prefix, one JSON line per watch response, until the browser leaves. An
// empty list is sent when the watches have started.
func (c console) tail(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(c.AsClient(r.Context(), r))
	defer cancel()
	stream, waiting, err := c.watchPrefix(ctx, r)
	if err != nil {
		writeError(w, err)
		return
	}
	for {
		response, err := stream.Recv()
		if response.GetCanceled() {
			err = watchEnded(response)
		}
		if err != nil {
			_ = writeJSON(w, failed{status.Convert(err).Message()}) // the stream ends anyway
			return
		}
		if response.GetCreated() {
			waiting--
		}
		changes, events := []entry{}, response.GetEvents()
		for _, event := range events[max(0, len(events)-keysPerPage):] { // the page shows only the newest changes
			e := entryOf(event.GetKv())
			e.Deleted, e.Value = event.GetType() == mvccpb.DELETE, new(preview(event.GetKv().GetValue()))
			changes = append(changes, e)
		}
		if (waiting == 0 || len(changes) > 0) && writeJSON(w, map[string]any{"changes": changes}) != nil {
			return
		}
	}
}

// watchPrefix starts one watch for each readable part of the request's prefix, and returns their number.
func (c console) watchPrefix(ctx context.Context, r *http.Request) (pb.Watch_WatchClient, int, error) {
	parts, err := c.readable(ctx, r, nil)
	if err == nil && len(parts) == 0 {
		err = c.deny(ctx)
	}
	if err != nil {
		return nil, 0, err
	}
	var requests []*pb.WatchCreateRequest
	for _, part := range parts {
		requests = append(requests, &pb.WatchCreateRequest{Key: []byte(part.Key), RangeEnd: []byte(part.End), Fragment: true})
	}
	stream, err := c.watch(ctx, requests...)
	return stream, len(parts), err
}

// watch starts watches that last until ctx ends. The caller may send on the stream once all are created.
func (c console) watch(ctx context.Context, requests ...*pb.WatchCreateRequest) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(c.Conn).Watch(ctx)
	if err != nil {
		return nil, err
	}
	c.Watches.Add(int64(len(requests)))
	context.AfterFunc(ctx, func() { c.Watches.Add(-int64(len(requests))) })
	go func() { // the server stops reading while its responses are not read
		for _, create := range requests {
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv reports the error
		}
	}()
	return stream, nil
}

// watchEnded returns the error for a response that cancels a watch.
func watchEnded(response *pb.WatchResponse) error {
	return fmt.Errorf("the watch has ended: %s", cmp.Or(response.GetCancelReason(), "its revisions were compacted"))
}
