package server

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	"github.com/holdfastdb/holdfast/lease-service/internal/nodeclient"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/telemetry"
)

// consensusClient builds this instance's requests to the consensus tier and makes the unary calls,
// one attempt each. It does not use the service's lock.
type consensusClient struct {
	nodes    *nodeclient.Client
	instance *feedv1.Instance
	address  func() string
}

// awaitCluster waits until a node has reported the cluster ID.
func (c *consensusClient) awaitCluster(ctx context.Context) (uint64, bool) {
	for {
		cluster, changed := c.nodes.Cluster()
		if cluster != 0 {
			return cluster, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, false
		}
	}
}

func (c *consensusClient) heartbeat(ctx context.Context, leave bool) (*consensusv1.LeaseHeartbeatResponse, error) {
	node, err := c.nodes.Node()
	if err != nil {
		return nil, err
	}
	bounded, cancel := c.nodes.Ask(ctx, node, beatTimeout)
	defer cancel()
	instance := proto.CloneOf(c.instance)
	instance.Address = cmp.Or(c.address(), instance.GetAddress())
	response, err := node.LeaseHeartbeat(bounded, &consensusv1.LeaseHeartbeatRequest{Instance: instance, Leave: leave})
	if err != nil {
		c.blame(ctx, node)
		return nil, fmt.Errorf("server: heartbeat to %s: %w", node.Address, err)
	}
	return response, nil
}

func (c *consensusClient) present(response *consensusv1.LeaseHeartbeatResponse) bool {
	for _, instance := range response.GetView().GetInstances() {
		if instance.GetName() == c.instance.GetName() && instance.GetIncarnation() == c.instance.GetIncarnation() {
			return true
		}
	}
	return false
}

// read returns which leases exist, at a read index taken after this call started.
func (c *consensusClient) read(ctx context.Context, ids []int64) (*consensusv1.ReadLeasesResponse, error) {
	node, err := c.nodes.Node()
	if err != nil {
		return nil, err
	}
	bounded, cancel := c.nodes.Ask(ctx, node, readTimeout)
	defer cancel()
	response, err := node.ReadLeases(bounded, &consensusv1.ReadLeasesRequest{Ids: ids})
	if err == nil && len(response.GetTtlS()) != len(ids) {
		err = fmt.Errorf("server: got %d results for %d leases", len(response.GetTtlS()), len(ids))
	}
	if err != nil {
		c.blame(ctx, node)
		return nil, fmt.Errorf("server: read leases at %s: %w", node.Address, err)
	}
	return response, nil
}

func (c *consensusClient) readPage(ctx context.Context, after int64, least uint64) (*consensusv1.LeaseTableResponse, error) {
	node, err := c.nodes.Node()
	if err != nil {
		return nil, err
	}
	bounded, cancel := c.nodes.Ask(ctx, node, pageTimeout)
	defer cancel()
	page, err := node.LeaseTable(bounded, &consensusv1.LeaseTableRequest{AfterId: after, Limit: pageMax, MinSequence: least, LeaderOnly: true})
	if err != nil {
		c.blame(ctx, node)
		return nil, fmt.Errorf("server: read the lease table at %s: %w", node.Address, err)
	}
	return page, nil
}

func (c *consensusClient) expire(ctx context.Context, decision decider.Decision) (*consensusv1.ExpireLeasesResponse, error) {
	node, err := c.nodes.Node()
	if err != nil {
		return nil, err
	}
	bounded, cancel := c.nodes.Ask(telemetry.Outgoing(ctx), node, proposeTimeout)
	defer cancel()
	response, err := node.ExpireLeases(bounded, &consensusv1.ExpireLeasesRequest{
		Ids: decision.IDs, Epoch: decision.Epoch, Name: c.instance.GetName(), Incarnation: c.instance.GetIncarnation(),
		DecidedSequence: decision.Sequence,
	})
	if err == nil && len(response.GetOutcomes()) != len(decision.IDs) {
		err = fmt.Errorf("server: got %d outcomes for %d expiries", len(response.GetOutcomes()), len(decision.IDs))
	}
	if err != nil {
		c.blame(ctx, node)
		return nil, fmt.Errorf("server: expire leases at %s: %w", node.Address, err)
	}
	return response, nil
}

func (c *consensusClient) checkpointRequest(epoch uint64) *consensusv1.CheckpointLeasesRequest {
	return &consensusv1.CheckpointLeasesRequest{
		Epoch: epoch, Name: c.instance.GetName(), Incarnation: c.instance.GetIncarnation(),
	}
}

func (c *consensusClient) checkpoint(ctx context.Context, request *consensusv1.CheckpointLeasesRequest) (sequence uint64, err error) {
	node, err := c.nodes.Node()
	if err != nil {
		return 0, err
	}
	bounded, cancel := c.nodes.Ask(ctx, node, proposeTimeout)
	defer cancel()
	response, err := node.CheckpointLeases(bounded, request)
	if err != nil {
		c.blame(ctx, node)
		return 0, err
	}
	return response.GetSequence(), nil
}

func (c *consensusClient) feedFrom(position *uint64) *consensusv1.FeedRequest {
	return &consensusv1.FeedRequest{Name: c.instance.GetName(), AfterLeaseSequence: position}
}

// blame switches to another node, unless the caller cancelled the call.
func (c *consensusClient) blame(ctx context.Context, node nodeclient.Node) {
	if ctx.Err() == nil {
		c.nodes.Blame(node)
	}
}
