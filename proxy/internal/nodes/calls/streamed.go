package calls

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
)

// Sink receives the parts of a streamed response in order, and blocks while the client is not
// reading. An error from it ends the call.
type Sink func(*consensusv1.StreamPart) error

// nodeTimeout is the timeout for a node's first part when other nodes could be tried.
const nodeTimeout = 2 * time.Second

// Stream performs a read with a streamed response, at one of the endpoints that route returns in
// order of preference. Until the first part arrives, it fails over between them with the same
// timeout as Do. After that, a node's error is returned to the client. Each call has its own gRPC
// stream, which ends with ctx, so a slow receiver does not delay other calls.
func (c *Client) Stream(ctx context.Context, call *Call, route func(*routing.Table) []string, sink Sink) error {
	a := c.begin(ctx, call)
	tried, preferred := 0, c.preferred(call, c.config.Topology.Table(), true)
	var faulty []string // endpoints whose storage could not serve the call
	for {
		table, changed := c.config.Topology.Changed()
		if a.leader == 0 {
			a.leader = table.Leader
		}
		endpoints := slices.DeleteFunc(withFirst(preferred, route(table)), func(e string) bool { return slices.Contains(faulty, e) })
		a.count++
		if len(endpoints) > 0 {
			endpoint := endpoints[tried%len(endpoints)]
			begun, err := a.stream(ctx, endpoint, len(endpoints)-1-tried%len(endpoints), table.ClusterID, sink)
			if !begun && len(endpoints) > 1 && storageFault(call, err) {
				faulty = append(faulty, endpoint)
				continue
			}
			if err == nil || begun || !routing.Refused(call.Class, false, status.Code(err), status.Convert(err).Message(), call.RequireLeader) {
				return err
			}
			tried++
		} else if fault, outcome := a.check(table); outcome == routing.Answered {
			return status.Error(codes.Code(fault.GetCode()), fault.GetMessage())
		}
		if call.RequireLeader && call.Class != routing.Serializable && !table.HasLeader() {
			return rpctypes.ErrGRPCNoLeader
		}
		step := routing.Next(call.Class, routing.NotSent, a.count, false)
		if tried > 0 && tried < len(endpoints) {
			step.After = 0 // try the next endpoint immediately
		}
		if !a.wait(step.After, changed) {
			return a.overtime(table)
		}
	}
}

// withFirst puts an endpoint, unless it is empty, before the others.
func withFirst(first string, endpoints []string) []string {
	if first == "" {
		return endpoints
	}
	return slices.Insert(slices.DeleteFunc(endpoints, func(e string) bool { return e == first }), 0, first)
}

// storageFault reports whether a member refused a snapshot because its own database is damaged or its
// disk is full. Another member may be able to serve it.
func storageFault(call *Call, err error) bool {
	code := status.Code(err)
	return call.Method == consensusv1.Method_METHOD_SNAPSHOT && (code == codes.DataLoss || code == codes.ResourceExhausted)
}

// stream makes one attempt. begun means that a part has arrived, so any error goes to the client.
// others is the number of endpoints that could be tried instead.
func (a *attempts) stream(parent context.Context, endpoint string, others int, clusterID uint64, sink Sink) (begun bool, err error) {
	if err := parent.Err(); err != nil {
		return true, status.FromContextError(err).Err()
	}
	conn, err := a.client.config.Pool.Get(endpoint)
	if err != nil {
		return false, rpctypes.ErrGRPCTimeoutDueToConnectionLost
	}
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	noTimeout := time.Until(a.over)
	if others > 0 {
		noTimeout = min(noTimeout, nodeTimeout)
	}
	impatience := time.AfterFunc(noTimeout, func() { cancel(errSilent) })
	defer impatience.Stop()
	if a.call.NoServerTimeout { // no timeout would end the wait for a node that has gone silent
		go a.client.whileReachable(ctx, endpoint, func() { cancel(errSilent) })
	}
	message := a.message()
	message.TimeoutMs = uint32(min(max(noTimeout.Milliseconds(), 1), math.MaxUint32))
	stream, err := consensusv1.NewConsensusClient(conn).Stream(ctx,
		&consensusv1.StreamCall{ClusterId: clusterID, Call: message}, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	for err == nil {
		var part *consensusv1.StreamPart
		if part, err = stream.Recv(); err != nil {
			break
		}
		if !begun && !impatience.Stop() {
			err = errSilent
			break
		}
		begun = true
		a.client.countTraffic(endpoint, len(part.GetResponse()))
		if err := sink(part); err != nil {
			return true, err
		}
	}
	if errors.Is(err, io.EOF) {
		return true, nil
	}
	return begun, a.streamError(ctx, err)
}

// whileReachable calls lost if the endpoint becomes unreachable before ctx ends.
func (c *Client) whileReachable(ctx context.Context, endpoint string, lost func()) {
	for {
		table, changed := c.config.Topology.Changed()
		if endpoint != table.Own && !table.Reaches(endpoint) {
			lost()
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// errSilent ends an attempt at a node that does not send its first part in time.
var errSilent = errors.New("timed out waiting for the node's first response")

// streamError converts an attempt's error for the client. It hides gRPC's connection errors, which
// contain internal addresses.
func (a *attempts) streamError(ctx context.Context, err error) error {
	if cause := a.ctx.Err(); cause != nil {
		return status.FromContextError(cause).Err()
	}
	lost := errors.Is(err, errSilent) || errors.Is(context.Cause(ctx), errSilent)
	st := status.Convert(err)
	if st.Code() == codes.Unavailable && !strings.HasPrefix(st.Message(), "etcdserver: ") || st.Code() == codes.Canceled {
		lost = true
	}
	if lost {
		return rpctypes.ErrGRPCTimeoutDueToConnectionLost
	}
	return st.Err()
}
