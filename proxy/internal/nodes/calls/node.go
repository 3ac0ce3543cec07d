package calls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// protocolVersion is the version of the Calls protocol that this package speaks.
const protocolVersion = 1

// openTimeout limits how long opening a stream may wait for a connection.
const openTimeout = timing.T

type (
	callStream = batch.Stream[*consensusv1.Call, *consensusv1.Answer]
	callHolder = batch.Holder[*consensusv1.Call, *consensusv1.Answer]
)

// node is the client's state for one consensus node, remote or in this process.
type node interface {
	// transport returns the current transport to the node, for calls with large responses or for the
	// others.
	transport(large bool) (transport, error)
	// queue returns the queue in which writes wait for capacity at the node.
	queue() *admissionQueue
	Close()
}

// transport sends calls to a node. It is the part of batch.Stream that calls need.
type transport interface {
	Go(call *consensusv1.Call, bytes int, waiter batch.Waiter[*consensusv1.Answer]) (id uint64, err error)
	Cancel(id uint64) bool
	Withdraw(id uint64) (sent bool)
}

func newNode(endpoint string, config *Config) node {
	if conn, err := config.Pool.Get(endpoint); err == nil {
		if taker, ok := conn.(Taker); ok {
			return &own{taker: taker, limits: &config.Limits, admission: newAdmissionQueue()}
		}
	}
	d := &dialer{endpoint: endpoint, config: config}
	return remote{others: batch.NewHolder(d.open), large: batch.NewHolder(d.open), admission: newAdmissionQueue()}
}

// remote is a node reached over batch streams. Responses on a stream arrive sequentially, and one
// of half a gigabyte takes seconds, so large responses have their own stream.
type remote struct {
	others, large *callHolder
	admission     *admissionQueue
}

func (r remote) transport(large bool) (transport, error) {
	if large {
		return r.large.Stream()
	}
	return r.others.Stream()
}

func (r remote) queue() *admissionQueue { return r.admission }

func (r remote) Close() {
	r.others.Close()
	r.large.Close()
}

// dialer opens the Calls stream to one endpoint.
type dialer struct {
	endpoint string
	config   *Config
}

func (n *dialer) open() (*callStream, error) {
	clusterID := n.config.Topology.Table().ClusterID
	conn, err := n.config.Pool.Get(n.endpoint)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	timer := time.AfterFunc(n.config.Topology.Timing().Of(openTimeout), cancel)
	stream, err := consensusv1.NewConsensusClient(conn).Calls(ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		cancel()
		return nil, fmt.Errorf("calls: open stream to %s: %w", n.endpoint, err)
	}
	err = stream.Send(&consensusv1.CallBatch{Hello: &consensusv1.Hello{
		Version: protocolVersion, Name: n.config.Name, ClusterId: clusterID,
	}})
	if err != nil || !timer.Stop() {
		cancel()
		return nil, fmt.Errorf("calls: handshake with %s: %w", n.endpoint, cmp.Or(err, context.DeadlineExceeded))
	}
	return batch.Open[*consensusv1.Call, *consensusv1.Answer](
		&binding{stream: stream, clusterID: clusterID, inMember: n.config.Topology.Table().Own != ""}, cancel, n.config.Limits,
		func(call *consensusv1.Call, id uint64) { call.Id = id }), nil
}

// binding turns batches into the messages of Consensus.Calls.
type binding struct {
	stream    consensusv1.Consensus_CallsClient
	clusterID uint64
	greeted   bool
	// A proxy inside a member compresses its writes once the node has asked for that. One in the split system does not: all
	// writes pass through it, so that would cost the most CPU time.
	inMember bool
	compress atomic.Bool
	requests requestCompressor
}

func (b *binding) Send(calls []*consensusv1.Call, cancelled []uint64, taken uint64) error {
	message := &consensusv1.CallBatch{Calls: calls, Cancelled: cancelled, Taken: taken}
	if b.compress.Load() {
		if err := b.requests.compress(message); err != nil {
			return err
		}
	}
	return b.stream.Send(message)
}

func (b *binding) Recv() ([]*consensusv1.Answer, uint64, error) {
	message, err := b.stream.Recv()
	if err != nil {
		return nil, 0, err
	}
	if hello := message.GetHello(); hello != nil {
		switch {
		case hello.GetVersion() != protocolVersion:
			return nil, 0, fmt.Errorf("calls: node uses protocol version %d, but this proxy uses %d: run compatible releases", hello.GetVersion(), protocolVersion)
		case b.clusterID != 0 && hello.GetClusterId() != b.clusterID:
			return nil, 0, fmt.Errorf("calls: node belongs to cluster %016x, but this proxy serves %016x: check --consensus-endpoints",
				hello.GetClusterId(), b.clusterID)
		}
		b.greeted = true
		b.compress.Store(b.inMember && hello.GetCompresses())
	}
	if !b.greeted && len(message.GetAnswers()) > 0 {
		return nil, 0, errors.New("calls: node sent responses before its handshake")
	}
	return message.GetAnswers(), message.GetTaken(), nil
}
