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
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Sink receives the parts of a streamed response in order, and blocks while the client is not
// reading. An error from it ends the call.
type Sink func(*consensusv1.StreamPart) error

// Stream performs a read with a streamed response. Until the first part arrives, it tries one candidate after
// another, with the same timeout as Do. After that, a node's error is returned to the client. Each call has its
// own gRPC stream, which ends with ctx, so a slow receiver does not delay other calls.
func (c *Client) Stream(ctx context.Context, call *Call, sink Sink) error {
	a := c.begin(ctx, call)
	var faulty []string // endpoints whose storage could not serve the call
	for {
		table, changed := c.config.Topology.Changed()
		candidates := slices.DeleteFunc(a.rank(table, nil), func(c routing.Candidate) bool { return slices.Contains(faulty, c.Endpoint) })
		untried := len(candidates) > 1 && !slices.Contains(a.query.Failed, candidates[1].Endpoint)
		if len(candidates) > 0 {
			to, giveUpAt := candidates[0], a.over
			if untried {
				giveUpAt = earlier(giveUpAt, after(to.HedgeAfter))
			}
			begun, err := a.stream(ctx, to, giveUpAt, table.ClusterID, sink)
			switch {
			case err == nil || begun:
				return err
			case storageFault(call, err) && len(candidates) > 1 && to.Reason != routing.Local: // the client asked for the local member
				faulty = append(faulty, to.Endpoint)
				continue
			case !routing.Refused(call.Class, false, status.Code(err), status.Convert(err).Message(), a.noLeaderIsFinal(to)):
				return err
			}
			a.query.Fail(to.Endpoint)
		} else if fault, outcome := a.check(table); outcome == routing.Answered {
			return status.Error(codes.Code(fault.GetCode()), fault.GetMessage())
		}
		if call.RequireLeader && !table.HasLeader() {
			return rpctypes.ErrGRPCNoLeader
		}
		if !untried && !a.wait(routing.Next(call.Class, routing.NotSent, a.count, false).After, changed) {
			return a.overtime(table)
		}
	}
}

// storageFault reports whether a member refused a snapshot because its own database is damaged or its
// disk is full. Another member may be able to serve it.
func storageFault(call *Call, err error) bool {
	code := status.Code(err)
	return call.Method == consensusv1.Method_METHOD_SNAPSHOT && (code == codes.DataLoss || code == codes.ResourceExhausted)
}

// stream makes one attempt, which waits for its first part until giveUpAt, or for 2 T after the node stops serving the call.
// begun means that a part has arrived, so any error goes to the client.
func (a *attempts) stream(parent context.Context, to routing.Candidate, giveUpAt time.Time, clusterID uint64, sink Sink) (begun bool, err error) {
	endpoint := to.Endpoint
	if err := parent.Err(); err != nil {
		return true, status.FromContextError(err).Err()
	}
	var trailer metadata.MD
	began := stage.Now()
	defer func() { a.recordStream(endpoint, began, trailer, err) }()
	conn, err := a.client.config.Pool.Get(endpoint)
	if err != nil {
		return false, rpctypes.ErrGRPCTimeoutDueToConnectionLost
	}
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	timeout := time.Until(giveUpAt)
	firstPart := time.AfterFunc(timeout, func() { cancel(errSilent) })
	defer firstPart.Stop()
	if a.call.NoServerTimeout { // no timeout would end the wait for a node that has gone silent
		go a.client.when(ctx, func(t *routing.Table) bool { return endpoint != t.Own && !t.Node(endpoint).Up }, 0, func() { cancel(errSilent) })
	}
	// A former leader may be healthy, so it gets as long as a follower would.
	class, work := a.call.Class, a.call.Work
	go a.client.when(ctx, func(t *routing.Table) bool { return !t.Serves(class, work, to) }, 2*timing.T, func() {
		if firstPart.Stop() {
			cancel(errSilent)
		}
	})
	message := a.message()
	message.TimeoutMs = uint32(min(max(timeout.Milliseconds(), 1), math.MaxUint32))
	stream, err := consensusv1.NewConsensusClient(conn).Stream(ctx,
		&consensusv1.StreamCall{ClusterId: clusterID, Call: message}, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	for err == nil {
		var part *consensusv1.StreamPart
		if part, err = stream.Recv(); err != nil {
			trailer = stream.Trailer()
			break
		}
		if !begun && !firstPart.Stop() {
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

// when waits until the topology meets a condition, then for delay, and calls do. It gives up when ctx ends.
func (c *Client) when(ctx context.Context, condition func(*routing.Table) bool, delay timing.Wait, do func()) {
	table, ok := await.Until(ctx, c.config.Topology.Changed, condition)
	if ok && clock.Pause(ctx, table.Timing.Of(delay)) == nil {
		do()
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
