package lease

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// owning is an instance that owns every lease that it is asked for. It does all that is asked of it beside renewals, and keeps it in did.
type owning struct {
	leasev1.UnimplementedKeeperServer
	passed, asked atomic.Int64
	did           chan *leasev1.KeepAlive
}

func (o *owning) KeepAlives(stream leasev1.Keeper_KeepAlivesServer) error {
	for taken := uint64(1); ; taken++ {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		answers := &leasev1.KeepAliveAnswers{Taken: taken}
		for _, one := range batch.GetKeepAlives() {
			o.asked.Add(1)
			if batch.GetInstance() == "far" {
				o.passed.Add(1)
			}
			answer := &leasev1.KeepAliveAnswer{Id: one.GetId(), Outcome: leasev1.Outcome_OUTCOME_RENEWED, TtlS: 5}
			if one.GetAsk() != leasev1.Ask_ASK_UNSPECIFIED {
				answer = &leasev1.KeepAliveAnswer{Id: one.GetId(), Outcome: leasev1.Outcome_OUTCOME_DONE, Epoch: 1}
				o.did <- one
			}
			answers.Answers = append(answers.Answers, answer)
		}
		if err := stream.Send(answers); err != nil {
			return err
		}
	}
}

func (*owning) Remaining(_ context.Context, request *leasev1.RemainingRequest) (*leasev1.RemainingResponse, error) {
	response := &leasev1.RemainingResponse{}
	for _, id := range request.GetLeases() {
		response.Remaining = append(response.Remaining, &leasev1.Remaining{Lease: id, Outcome: leasev1.Outcome_OUTCOME_RENEWED, RemainingTtlS: 4})
	}
	return response, nil
}

// forwarding is a consensus node that reaches the owner.
type forwarding struct {
	consensusv1.UnimplementedConsensusServer
	leasev1.UnimplementedForwarderServer
	owner *owning
}

func (forwarding) Join(stream consensusv1.Consensus_JoinServer) error {
	for {
		err := stream.Send(&consensusv1.Topology{
			Release: version.Holdfast, ClusterId: 1, MemberId: 1, Leader: 1, Term: 1,
			Members: []*consensusv1.Member{{Id: 1, PeerUrls: []string{"http://node:1"}}},
		})
		if err = cmp.Or(err, clock.Pause(stream.Context(), time.Second)); err != nil {
			return err
		}
	}
}

func (f forwarding) KeepAlives(stream leasev1.Forwarder_KeepAlivesServer) error {
	return f.owner.KeepAlives(stream)
}

func (f forwarding) Remaining(ctx context.Context, r *leasev1.RemainingRequest) (*leasev1.RemainingResponse, error) {
	return f.owner.Remaining(ctx, r)
}

// link is a connection on which the network may drop everything.
type link struct {
	*inprocess.Conn
	drops atomic.Bool
}

func (*link) Close() error { return nil }

func (l *link) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if l.drops.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	return l.Conn.Invoke(ctx, method, args, reply, opts...)
}

func (l *link) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if l.drops.Load() {
		return silentStream{ctx: ctx}, nil
	}
	stream, err := l.Conn.NewStream(ctx, desc, method, opts...)
	return linkStream{stream, l}, err
}

type linkStream struct {
	grpc.ClientStream
	link *link
}

func (s linkStream) SendMsg(message any) error {
	if s.link.drops.Load() {
		return nil
	}
	return s.ClientStream.SendMsg(message)
}

func serve(t *testing.T, server leasev1.KeeperServer) *link {
	t.Helper()
	conn := inprocess.New("keeper")
	leasev1.RegisterKeeperServer(conn, server)
	t.Cleanup(conn.Close)
	return &link{Conn: conn}
}

// only gives the Instances of a view with one instance, and the link to that.
func only(t *testing.T, server leasev1.KeeperServer) (*Instances, *link) {
	t.Helper()
	l := serve(t, server)
	follower := topology.New(topology.Config{Log: slog.New(slog.DiscardHandler)})
	follower.ObserveLeaseMembership(&feedv1.View{
		Epoch: 1, Instances: []*feedv1.Instance{{Name: "only", Incarnation: 1, Address: "only"}},
	})
	i := NewInstances(cluster.NewPool(func(string) (cluster.Conn, error) { return l, nil }), follower, batch.DefaultLimits())
	t.Cleanup(i.Close)
	return i, l
}

// Where there is no other instance, the client waits for the only one to be heard again.
func TestTheOnlyOwnerIsSilentForAMoment(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		i, l := only(t, &owning{})
		renew := func() outcome {
			outcomes := make(chan outcome, 1)
			(&renewal{
				instances: i, lease: 1,
				live: func() bool { return true }, done: func(o outcome) { outcomes <- o },
			}).attempt()
			return <-outcomes
		}
		require.Equal(t, outcome{ttl: 5}, renew())
		l.drops.Store(true)
		time.AfterFunc(2*time.Second, func() { l.drops.Store(false) })
		require.Equal(t, outcome{ttl: 5}, renew())
	})
}

// An owner that the proxy alone does not reach is reached through a node, until the direct path works again.
func TestAnOwnerIsReachedThroughANode(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		owner, node := &owning{}, inprocess.New("node")
		defer node.Close()
		consensusv1.RegisterConsensusServer(node, forwarding{})
		leasev1.RegisterForwarderServer(node, forwarding{owner: owner})
		links := map[string]*link{"far": serve(t, owner), "node:1": {Conn: node}}
		dial := func(address string) (cluster.Conn, error) { return links[address], nil }
		log := slog.New(slog.DiscardHandler)
		follower := topology.New(topology.Config{
			Endpoints: []string{"http://node:1"}, Dial: dial, Log: log, Announcement: &consensusv1.Announcement{},
		})
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- lifecycle.NewGroup(log, 0, follower.Parts()...).Run(ctx) }()
		defer func() { stop(); require.NoError(t, <-ended) }()
		synctest.Wait()
		follower.ObserveLeaseMembership(&feedv1.View{
			Epoch: 1, Instances: []*feedv1.Instance{{Name: "far", Incarnation: 1, Address: "far"}},
		})
		i := NewInstances(cluster.NewPool(dial), follower, batch.DefaultLimits())
		defer i.Close()
		const lease = 1
		// renewed returns how long a keepalive takes.
		renewed := func() time.Duration {
			outcomes := make(chan outcome, 1)
			began := time.Now()
			(&renewal{
				instances: i, lease: lease,
				live: func() bool { return true }, done: func(o outcome) { outcomes <- o },
			}).attempt()
			require.Equal(t, outcome{ttl: 5}, <-outcomes)
			return time.Since(began)
		}
		service := &Service{instances: i, topology: follower, removal: RemovalTimeDefault}
		remaining := func() time.Duration {
			began := time.Now()
			left, err := service.remaining(t.Context(), lease)
			require.NoError(t, err)
			require.EqualValues(t, 4, left)
			return time.Since(began)
		}
		require.Zero(t, renewed())
		require.Zero(t, remaining())
		require.Zero(t, owner.passed.Load())

		links["far"].drops.Store(true)
		require.Less(t, renewed(), time.Duration(silenceMax)+100*time.Millisecond)
		for range 10 {
			require.Zero(t, renewed())
			require.Zero(t, remaining())
			time.Sleep(time.Second)
		}
		require.EqualValues(t, 11, owner.passed.Load())

		links["far"].drops.Store(false)
		time.Sleep(directlyEvery + time.Duration(silenceMax))
		require.Less(t, renewed(), 100*time.Millisecond)
		require.Zero(t, renewed())
		require.EqualValues(t, 11, owner.passed.Load())
		require.EqualValues(t, 14, owner.asked.Load())

		links["far"].drops.Store(true)
		require.Less(t, remaining(), RemovalTimeDefault, "a question for the rest finds it out too")
		require.Zero(t, renewed())
	})
}
