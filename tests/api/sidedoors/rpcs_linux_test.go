package sidedoors

import (
	"context"
	"crypto/tls"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	_ "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	_ "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	_ "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	_ "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	_ "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	_ "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	_ "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// methods returns every RPC that is linked into the test.
func methods() (all []protoreflect.MethodDescriptor) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				all = append(all, service.Methods().Get(j))
			}
		}
	}
	return all
}

func TestEveryContractIsTried(t *testing.T) {
	root := filepath.Join(must(framework.Root()), "proto")
	files := must(filepath.Glob(filepath.Join(root, "holdfast/*/*/*.proto")))
	require.NotEmpty(t, files)
	for _, file := range files {
		_, err := protoregistry.GlobalFiles.FindFileByPath(must(filepath.Rel(root, file)))
		require.NoError(t, err, "import the package of %s", file)
	}
}

// mayAnswer lists the services of Holdfast's own that may answer a stranger: what etcd's peer port gives, and the
// status, which every user may see. All others must refuse, whatever they would have returned.
var mayAnswer = []string{
	"holdfast.peer.v1.Peer.", "holdfast.peer.v1.Membership.", "holdfast.peer.v1.Locator.", "holdfast.status.v1.Cluster.",
}

// mayWait lists the unary methods that do not return by themselves if they admit the stranger.
var mayWait = []protoreflect.FullName{
	"v3lockpb.Lock.Lock", "v3electionpb.Election.Campaign", "holdfast.lease.v1.Forwarder.Remaining",
}

// requestsFor returns the requests with which a method would return or change a key. Each is for a call of its own.
func requestsFor(method protoreflect.MethodDescriptor) (requests []proto.Message) {
	key, victim := []byte(secretKey), []byte(victimKey)
	var calls []*consensusv1.Call
	for id, request := range map[consensusv1.Method]proto.Message{
		consensusv1.Method_METHOD_RANGE:    &pb.RangeRequest{Key: key},
		consensusv1.Method_METHOD_PUT:      &pb.PutRequest{Key: victim},
		consensusv1.Method_METHOD_SNAPSHOT: &pb.SnapshotRequest{},
	} {
		calls = append(calls, &consensusv1.Call{
			Id: uint64(id), Method: id, Request: must(proto.Marshal(request)), Credentials: api.InternalCredentials(),
		})
	}
	switch request := newMessage(method.Input()).(type) {
	case *consensusv1.Call:
		for _, call := range calls {
			requests = append(requests, call)
		}
		return requests
	case *consensusv1.StreamCall:
		for _, call := range calls {
			requests = append(requests, &consensusv1.StreamCall{Call: call})
		}
		return requests
	case *consensusv1.CallBatch:
		request.Hello, request.Calls = &consensusv1.Hello{Version: 1}, calls
		return []proto.Message{request}
	case *consensusv1.Announcement:
		request.Name, request.Version = "stranger", "0.10.0"
		return []proto.Message{request}
	case *consensusv1.HistoryRequest:
		request.AfterRevision = 1
		return []proto.Message{request}
	case *watchv1.HubRequest:
		request.Name, request.Register = "stranger", []*watchv1.Registration{{Id: 1, Key: key, NextRevision: 1}}
		return []proto.Message{request}
	case *peerv1.ReconcileRequest:
		request.Goal, request.Token, request.Names = peerv1.ReconcileGoal_RECONCILE_GOAL_RESIZE, token, []string{"n1"}
		return []proto.Message{request}
	case *pb.WatchRequest:
		create := &pb.WatchCreateRequest{Key: key, StartRevision: 1}
		request.RequestUnion = &pb.WatchRequest_CreateRequest{CreateRequest: create}
		return []proto.Message{request}
	case *pb.TxnRequest:
		request.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: victim}}}}
		return []proto.Message{request}
	case *pb.PutRequest:
		request.Key = victim
		return []proto.Message{request}
	case *pb.DeleteRangeRequest:
		request.Key = victim
		return []proto.Message{request}
	default:
		if method.Name() == "Unlock" { // it deletes its key, which the reads must still find
			key = victim
		}
		if field := method.Input().Fields().ByName("key"); field != nil && field.Kind() == protoreflect.BytesKind {
			request.ProtoReflect().Set(field, protoreflect.ValueOfBytes(key))
		}
		return []proto.Message{request}
	}
}

func newMessage(kind protoreflect.MessageDescriptor) proto.Message {
	return must(protoregistry.GlobalTypes.FindMessageByName(kind.FullName())).New().Interface()
}

// tryRPCs calls every method at an address. config is nil for plaintext. It calls answered once the unary calls
// have returned, and itself returns when the streams have ended.
func (f *findings) tryRPCs(ctx context.Context, address string, config *tls.Config, answered func()) {
	transport := insecure.NewCredentials()
	if config != nil {
		transport = credentials.NewTLS(config)
	}
	conn := must(grpc.NewClient(address, grpc.WithTransportCredentials(transport)))
	defer conn.Close()
	var unary, streams sync.WaitGroup
	for _, method := range methods() {
		calls := &unary
		if method.IsStreamingServer() || slices.Contains(mayWait, method.FullName()) {
			calls = &streams
		}
		for _, request := range requestsFor(method) {
			calls.Go(func() { f.tryRPC(ctx, conn, method, request) })
		}
	}
	unary.Wait()
	answered()
	streams.Wait()
}

func (f *findings) tryRPC(
	ctx context.Context, conn *grpc.ClientConn, method protoreflect.MethodDescriptor, request proto.Message,
) {
	name := string(method.FullName())
	desc := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream, err := conn.NewStream(ctx, desc, fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name()))
	if err != nil {
		return
	}
	_ = stream.SendMsg(request) // RecvMsg reports the failure
	if !method.IsStreamingClient() {
		_ = stream.CloseSend()
	}
	mustRefuse := strings.HasPrefix(name, "holdfast.") &&
		!slices.ContainsFunc(mayAnswer, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	for {
		response := newMessage(method.Output())
		if stream.RecvMsg(response) != nil {
			return
		}
		f.check(conn.Target(), name, must(proto.Marshal(response)))
		if mustRefuse {
			f.add(conn.Target(), name, "answers")
		}
	}
}
