package strict

import (
	"context"
	"fmt"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// Watches makes a connection panic on a progress notification that its stream has not asked for.
func Watches() grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
		options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		if err != nil || method != pb.Watch_Watch_FullMethodName {
			return stream, err
		}
		return &watchStream{ClientStream: stream, periodic: map[int64]bool{}}, nil
	})
}

// watchStream follows which notifications a client has asked for.
type watchStream struct {
	grpc.ClientStream

	mu        sync.Mutex
	requested bool           // the client has sent a progress request
	creating  []bool         // progress_notify of the unanswered create requests, in order
	periodic  map[int64]bool // progress_notify by watch ID
}

func (s *watchStream) SendMsg(message any) error {
	if request, ok := message.(*pb.WatchRequest); ok {
		s.record(request)
	}
	return s.ClientStream.SendMsg(message)
}

func (s *watchStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if response, ok := message.(*pb.WatchResponse); ok && err == nil {
		enforce(s.check(response))
	}
	return err
}

func (s *watchStream) record(request *pb.WatchRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch request.GetRequestUnion().(type) {
	case *pb.WatchRequest_CreateRequest:
		s.creating = append(s.creating, request.GetCreateRequest().GetProgressNotify())
	case *pb.WatchRequest_ProgressRequest:
		s.requested = true
	}
}

func (s *watchStream) check(response *pb.WatchResponse) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := response.GetWatchId()
	switch {
	case response.GetCreated() && len(s.creating) > 0:
		if !response.GetCanceled() {
			s.periodic[id] = s.creating[0]
		}
		s.creating = s.creating[1:]
	case response.GetCanceled(), len(response.GetEvents()) > 0:
	case !s.requested && !s.periodic[id]:
		return fmt.Errorf("a watch stream got a notification that it did not ask for: %v", response)
	}
	return nil
}
