package httpapi

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/freshness"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/process/health"
)

// describeTimeout bounds the call for alarms to a member that has just answered.
const describeTimeout = 3 * timing.T

// connectTimeout exceeds the pause between two attempts to connect to a member.
const connectTimeout = 2 * timing.T

// failoverTimeout is how long a linearizable read waits while its node is known not to answer. It is below
// the timeout of the health command, so that the command prints the cause instead of timing out.
const failoverTimeout = 3 * time.Second

// disconnected returns the cause if this is a proxy of the split system and it reaches no node. The
// checks then fail at once instead of timing out.
func (a *API) disconnected() error {
	if a.config.Topology.Table().Own != "" {
		return nil
	}
	state, _ := a.config.Topology.State()
	return state.Err()
}

// whileConnected returns a context that ends when the proxy becomes disconnected, so that a check in
// progress reports the cause instead of waiting for its timeout.
func (a *API) whileConnected(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		await.Until(ctx, a.config.Topology.State, func(*cluster.State) bool { return a.disconnected() != nil })
	}()
	return ctx, cancel
}

// read reads a key at the local node or the leader. A replica could answer it while writes fail.
func (a *API) read(ctx context.Context, serializable bool) error {
	if err := a.disconnected(); err != nil {
		return err
	}
	class := routing.Linearizable
	if serializable {
		class = routing.Serializable
	} else if state, _ := a.config.Topology.State(); state.Conflict() != nil { // not for liveness: a restart could choose the other cluster
		return state.Conflict()
	} else if a.unanswered() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, failoverTimeout, rpctypes.ErrGRPCTimeout)
		defer cancel()
	}
	request, err := proto.Marshal(&pb.RangeRequest{Key: []byte{0}, KeysOnly: true, Limit: 1, Serializable: serializable})
	if err == nil {
		_, err = a.config.Calls.Do(ctx, &calls.Call{
			Method: consensusv1.Method_METHOD_RANGE, Class: class, Request: request, Credentials: api.InternalCredentials(),
		})
	}
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, rpctypes.ErrGRPCTimeout) {
		return cause
	}
	return err
}

// checkLeader returns the result of writesErr. A read does not show that, because it needs no disk and the local node
// can serve it. After an election, the proxy may need a moment to connect.
func (a *API) checkLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, a.config.Topology.Timing().Of(connectTimeout))
	defer cancel()
	state, _ := await.Until(ctx, a.config.Topology.State, func(s *cluster.State) bool { return writesErr(s) == nil })
	return writesErr(state)
}

// writesErr returns an error if the proxy cannot send writes to the leader, or the leader cannot commit them.
func writesErr(state *cluster.State) error {
	if state.Reports[state.Member(state.Leader).Address].GetWritesStalled() {
		return health.ErrWritesStalled
	}
	return state.LeaderErr()
}

// unanswered reports whether writes or linearizable reads are known to get no response at present.
func (a *API) unanswered() bool {
	state, _ := a.config.Topology.State()
	condition, _ := a.config.Freshness.Condition()
	return writesErr(state) != nil || condition == freshness.NoRoute || condition == freshness.NoQuorum
}

// member returns the Status of the member that the checks are about: the one in this process, or else
// the one that serves serializable reads. It needs no leader. Unlike such a read, it also works on a
// learner and on a member that is still joining, which a liveness probe must not restart.
func (a *API) member(ctx context.Context) (*pb.StatusResponse, error) {
	if err := a.disconnected(); err != nil {
		return nil, err
	}
	answer, err := a.config.Calls.Do(ctx, &calls.Call{
		Method: consensusv1.Method_METHOD_STATUS, Class: a.memberClass(), Credentials: api.InternalCredentials(),
	})
	if err != nil {
		return nil, err
	}
	response := &pb.StatusResponse{}
	return response, proto.Unmarshal(answer.GetResponse(), response)
}

func (a *API) memberClass() routing.Class {
	if a.config.Topology.Table().Own != "" {
		return routing.Member
	}
	return routing.Serializable
}

// alarms returns the alarms known to the member that returned the Status. It needs no leader, unlike
// etcd's Alarm call.
func (a *API) alarms(ctx context.Context, member *pb.StatusResponse) ([]pb.AlarmType, error) {
	if len(member.GetErrors()) == 0 { // Status lists each alarm among its errors
		return nil, nil
	}
	description, err := a.describe(ctx, member.GetHeader().GetMemberId(), &statusv1.DescribeRequest{})
	var alarms []pb.AlarmType
	for _, alarm := range description.GetAlarms() {
		alarms = append(alarms, pb.AlarmType(alarm))
	}
	return alarms, err
}

// describe calls the local member, or else any, preferring the one with the ID.
func (a *API) describe(ctx context.Context, id uint64, request *statusv1.DescribeRequest) (*statusv1.DescribeResponse, error) {
	endpoint, ok := a.config.Topology.Table().First(routing.Query{Class: a.memberClass(), Hint: id})
	if !ok {
		return nil, status.Error(codes.Unavailable, "no member is reachable")
	}
	conn, err := a.config.Topology.Pool().Get(endpoint)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.config.Topology.Timing().Of(describeTimeout))
	defer cancel()
	return statusv1.NewNodeClient(conn).Describe(ctx, request)
}
