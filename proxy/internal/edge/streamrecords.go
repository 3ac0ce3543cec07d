package edge

import (
	"context"
	"errors"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/proxy/internal/lease"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// A bidirectional stream can last for months, so it has no record. While tracing is on, each keepalive
// and each creation of a watch has one instead.
var (
	keepAliveOperation = newOperation("etcdserverpb.Lease", "LeaseKeepAlive", false)
	watchOperation     = newOperation("etcdserverpb.Watch", "Watch", false)
)

// keepAliveTrace returns the Trace of a stream, or nil if tracing is off.
func (rr *recorder) keepAliveTrace(ctx context.Context) lease.Trace {
	if rr.config.Tracer == nil {
		return nil
	}
	return func(id int64) (span []byte, _ func(string, int64, error)) {
		r := rr.arrive(ctx, keepAliveOperation)
		rr.receive(r, nil)
		if r.sampled() {
			span = r.encodedSpan()
		}
		return span, func(owner string, ttlS int64, err error) {
			if now := stage.Now(); now >= r.DetailFrom || err != nil {
				r.decoded.response = &pb.LeaseKeepAliveResponse{ID: id, TTL: ttlS}
				r.Add(stage.Stage{Name: stage.LeaseOwner, Instance: owner, Start: r.received, End: now})
			}
			rr.finish(r, err)
		}
	}
}

// watchCreations is a Watch stream that records each creation of a watch, from its request to its response.
// Those responses are in the order of their requests.
type watchCreations struct {
	grpc.ServerStream
	records *recorder

	mu      sync.Mutex
	pending []*record // the stream's limit on unanswered requests applies
}

// RecvMsg starts a record if it receives a create request.
func (w *watchCreations) RecvMsg(message any) error {
	if err := w.ServerStream.RecvMsg(message); err != nil {
		return err
	}
	var request pb.WatchRequest
	if proto.Unmarshal(message.(*wire.Frame).Data, &request) == nil && request.GetCreateRequest() != nil {
		r := w.records.arrive(w.Context(), watchOperation)
		w.records.receive(r, request.GetCreateRequest())
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pending = append(w.pending, r)
	}
	return nil
}

// SendMsg ends the oldest record if it sends the response to a create request.
func (w *watchCreations) SendMsg(message any) error {
	const createdField = 3 // of WatchResponse
	data := message.(*wire.Frame).Data
	w.mu.Lock()
	if len(w.pending) > 0 && wire.PeekVarint(data, createdField) != 0 {
		response := &pb.WatchResponse{}
		err := proto.Unmarshal(data, response)
		if response.GetCanceled() {
			err = refusalOf(response.GetCancelReason())
		}
		w.finishOldest(response, err)
	}
	w.mu.Unlock()
	return w.ServerStream.SendMsg(message)
}

// end ends the remaining records with the error of the stream.
func (w *watchCreations) end(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.pending) > 0 {
		w.finishOldest(nil, err)
	}
}

// finishOldest ends the oldest record. The caller holds w.mu.
func (w *watchCreations) finishOldest(response any, err error) {
	r := w.pending[0]
	w.pending[0] = nil
	w.pending = w.pending[1:]
	r.decoded.response = response
	r.Add(stage.Stage{Name: stage.ReadBarrier, Start: r.received, End: stage.Now()})
	w.records.finish(r, err)
}

// refusalOf returns the error behind the reason for which a watch was not created. The reason is the
// text of one of etcd's errors, or else says what is wrong with the request.
func refusalOf(reason string) error {
	_, message, _ := strings.Cut(reason, " desc = ")
	if known, ok := errors.AsType[rpctypes.EtcdError](rpctypes.Error(errors.New(message))); ok {
		return status.Error(known.Code(), message)
	}
	return status.Error(codes.InvalidArgument, reason)
}
