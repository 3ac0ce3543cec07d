package server

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	"github.com/holdfastdb/holdfast/lease-service/internal/nodeclient"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// consensusClient builds this instance's requests to the consensus tier and makes the unary calls,
// one attempt each. It does not use the service's lock.
type consensusClient struct {
	nodes    *nodeclient.Client
	instance *feedv1.Instance
	address  func() string
	// unanswered has the address of each node whose last heartbeat timed out.
	unanswered sync.Map
	clock      clock.Clock

	mu       sync.Mutex
	distance assignment.Distance
}

// advertised returns the current address for proxies.
func (c *consensusClient) advertised() string { return cmp.Or(c.address(), c.instance.GetAddress()) }

// beatKind holds the flags of a consensusv1.LeaseHeartbeatRequest.
type beatKind struct{ leave, reachable, periodic bool }

func (c *consensusClient) heartbeat(ctx context.Context, kind beatKind) (*consensusv1.LeaseHeartbeatResponse, error) {
	instance := proto.CloneOf(c.instance)
	instance.Address = c.advertised()
	return call(ctx, c, "heartbeat to", beatTimeout, func(ctx context.Context, node nodeclient.Node) (*consensusv1.LeaseHeartbeatResponse, error) {
		if _, silent := c.unanswered.Load(node.Address); silent && !kind.leave {
			if err := c.ping(ctx, node); err != nil {
				return nil, err
			}
			c.unanswered.Delete(node.Address)
		}
		request := &consensusv1.LeaseHeartbeatRequest{
			Instance: instance, Leave: kind.leave, Reachable: &kind.reachable, Periodic: kind.periodic, RoundTripUs: c.roundTripUs(),
		}
		sent := c.clock.Now()
		response, err := node.LeaseHeartbeat(ctx, request)
		if err == nil && response.HeldUs != nil {
			c.observe(node, c.clock.Now()-sent-time.Duration(response.GetHeldUs())*time.Microsecond)
		}
		if status.Code(err) == codes.DeadlineExceeded {
			c.unanswered.Store(node.Address, nil)
		}
		return response, err
	})
}

func (c *consensusClient) observe(leader nodeclient.Node, trip time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.distance.Observe(leader.Address, trip)
}

// roundTripUs returns the round trip to the leader in microseconds, or nil if it is not known.
func (c *consensusClient) roundTripUs() *uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if trip, ok := c.distance.RoundTrip(); ok {
		return new(uint32(trip.Microseconds()))
	}
	return nil
}

// ping returns nil if the node's responses arrive. If only requests did, further heartbeats would keep this
// instance the owner of leases that it cannot renew.
func (c *consensusClient) ping(ctx context.Context, node nodeclient.Node) error {
	conn, err := c.nodes.Pool().Get(node.Address)
	if err == nil {
		_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	}
	if status.Code(err) == codes.Unimplemented {
		return nil
	}
	return err
}

// read returns which leases exist, at a read index taken after this call started.
func (c *consensusClient) read(ctx context.Context, ids []int64) (*consensusv1.ReadLeasesResponse, error) {
	return call(ctx, c, "read leases at", readTimeout, func(ctx context.Context, node nodeclient.Node) (*consensusv1.ReadLeasesResponse, error) {
		response, err := node.ReadLeases(ctx, &consensusv1.ReadLeasesRequest{Ids: ids})
		if err == nil && len(response.GetTtlS()) != len(ids) {
			err = fmt.Errorf("server: got %d results for %d leases", len(response.GetTtlS()), len(ids))
		}
		return response, err
	})
}

func (c *consensusClient) readPage(ctx context.Context, after int64, least uint64) (*consensusv1.LeaseTableResponse, error) {
	return call(ctx, c, "read the lease table at", pageTimeout, func(ctx context.Context, node nodeclient.Node) (*consensusv1.LeaseTableResponse, error) {
		return node.LeaseTable(ctx, &consensusv1.LeaseTableRequest{AfterId: after, Limit: pageMax, MinSequence: least, LeaderOnly: true})
	})
}

// expire proposes a decision, and asks for the keys of its first traced leases.
func (c *consensusClient) expire(
	ctx context.Context, decision decider.Decision, traced int,
) (*consensusv1.ExpireLeasesResponse, error) {
	return call(ctx, c, "expire leases at", proposeTimeout, func(ctx context.Context, node nodeclient.Node) (*consensusv1.ExpireLeasesResponse, error) {
		response, err := node.ExpireLeases(telemetry.Outgoing(ctx), &consensusv1.ExpireLeasesRequest{
			Ids: decision.IDs, Epoch: decision.Epoch, Name: c.instance.GetName(), Incarnation: c.instance.GetIncarnation(),
			DecidedSequence: decision.Sequence, Traced: uint32(traced),
		})
		if err == nil && len(response.GetOutcomes()) != len(decision.IDs) {
			err = fmt.Errorf("server: got %d outcomes for %d expiries", len(response.GetOutcomes()), len(decision.IDs))
		}
		return response, err
	})
}

func (c *consensusClient) checkpointRequest(epoch uint64) *consensusv1.CheckpointLeasesRequest {
	return &consensusv1.CheckpointLeasesRequest{
		Epoch: epoch, Name: c.instance.GetName(), Incarnation: c.instance.GetIncarnation(),
	}
}

func (c *consensusClient) checkpoint(ctx context.Context, request *consensusv1.CheckpointLeasesRequest) (*consensusv1.CheckpointLeasesResponse, error) {
	return call(ctx, c, "checkpoint leases at", proposeTimeout, func(ctx context.Context, node nodeclient.Node) (*consensusv1.CheckpointLeasesResponse, error) {
		return node.CheckpointLeases(ctx, request)
	})
}

func (c *consensusClient) feedFrom(position *uint64) *consensusv1.FeedRequest {
	return &consensusv1.FeedRequest{Name: c.instance.GetName(), AfterLeaseSequence: position, LeasesOnly: true}
}

// call makes one attempt at the preferred node. After a failure it switches to another node, unless
// the caller cancelled the call or the leader was slow: no other node could serve it.
func call[R any](
	ctx context.Context, c *consensusClient, what string, timeout timing.Wait, rpc func(context.Context, nodeclient.Node) (*R, error),
) (*R, error) {
	node, err := c.nodes.Node()
	if err != nil {
		return nil, err
	}
	bounded, cancel := c.nodes.Ask(ctx, node, timeout)
	defer cancel()
	response, err := rpc(bounded, node)
	if err == nil {
		return response, nil
	}
	if slow := status.Code(err) == codes.DeadlineExceeded && c.nodes.Leads(node); !slow && ctx.Err() == nil {
		c.nodes.Blame(node)
	}
	return nil, fmt.Errorf("server: %s %s: %w", what, node.Address, err)
}
