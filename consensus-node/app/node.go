package app

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/admin"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/describe"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/discovery"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/httpapi"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/membership"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background/autodefrag"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background/consistency"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background/spacealarm"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/metrics"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/load"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers/bootstrap"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/transport"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/observe/audit"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// Dependencies are what a node needs from its process.
type Dependencies struct {
	Logger *slog.Logger
	// Tracers provides the node's tracer; nil disables tracing.
	Tracers trace.TracerProvider
	// Metrics, if set, is where the node registers its metrics.
	Metrics prometheus.Registerer
	// Buffers, if set, pools the memory of large responses. The server that sends them, or a proxy in
	// the same process, returns it.
	Buffers *codec.Pool
	// Bus carries the change feed. If it is nil, subscribers use direct streams.
	Bus bus.Bus
	// SpeakAlways makes this node publish everything that it applies. Otherwise only the leader
	// publishes, which suits a bus that all nodes share.
	SpeakAlways bool
	// Starting, if set, reports whether the proxy in this process has yet to serve clients.
	Starting func() bool
	// Network dials the other members; nil means the defaults.
	Network *network.Network
	// Memory is the budget of the process. It may be nil.
	Memory *memory.Budget
	// Audit, if not nil, receives lease expiries, the steps of --auto-membership and the calls on the admin port.
	Audit *audit.Log
}

// Node is a consensus node with an open data directory.
type Node struct {
	cfg                 *Config
	deps                Dependencies
	log                 *slog.Logger
	slow                *logging.SlowLog
	metrics             *metrics.Metrics
	memberID, clusterID uint64

	// Storage. The channels carry the database's notifications.
	dir              datadir.Dir // with the pins of disk
	disk             *datadir.Disk
	volume           *space.Monitor
	storage          *background.StorageChecker
	defrag           *autodefrag.Loop
	alarms           *spacealarm.Clearer
	failed           chan error
	durable, damaged chan struct{}

	// Replication and membership.
	self        *peers.Self
	standing    *bootstrap.Standing
	raft        *raftnode.Node
	transport   *transport.Transport
	peerServer  *transport.Server
	client      peers.Client
	events      *peers.Events
	tracker     *peers.Tracker
	founder     *peers.FounderCheck
	restored    *peers.RestoreCheck
	loneFounder bool // this run has begun a cluster of one member
	reconciler  *peers.MembershipReconciler
	admission   *membership.Auto
	hashChecker *peers.HashChecker
	verifier    *consistency.Verifier
	addresses   *peers.Addresses
	prober      *peers.Prober
	absence     peers.Absence
	leaders     background.LeaderChange
	levels      peers.Levels
	hashes      consistency.Members

	// Write path and change feed.
	packer     *propose.Packer
	processors *load.Meter
	machine    *node.Node
	views      *node.Views
	ring       *outbox.Ring
	interest   *outbox.Interest
	origin     outbox.Origin

	// API.
	server   *api.Server
	describe *describe.Service
	eventLog describe.Events
	syncs    describe.Syncs
	space    *writeguard.Guard
	registry *discovery.Registry
	tokens   authorize.Tokens
}

// Identity returns the cluster and member IDs.
func (n *Node) Identity() (clusterID, memberID uint64) { return n.clusterID, n.memberID }

// Register registers the services for other members, proxies, watch-hubs and lease-services.
func (n *Node) Register(registrar grpc.ServiceRegistrar) {
	peerv1.RegisterPeerServer(registrar, n.peerServer)
	peerv1.RegisterStorageServer(registrar, n.defrag)
	peerv1.RegisterMembershipServer(registrar, n.admission)
	peerv1.RegisterLocatorServer(registrar, &peers.Locator{Tracker: n.tracker})
	n.RegisterConsensus(registrar)
}

// RegisterConsensus registers only the services for proxies, watch-hubs and lease-services, for example on an
// in-process connection (package inprocess).
func (n *Node) RegisterConsensus(registrar grpc.ServiceRegistrar) {
	n.server.Register(registrar)
	statusv1.RegisterNodeServer(registrar, n.describe)
	statusv1.RegisterBackupsServer(registrar, n.describe)
}

// RegisterAdmin registers etcd's services for this one member. Their responses are not charged to the memory
// budget, because the caller's server does not report when it has written them.
func (n *Node) RegisterAdmin(registrar grpc.ServiceRegistrar) {
	admin.Register(registrar, n.server.Dispatcher, n.deps.Network.ClientCertAuth(), nil)
}

// Take starts a call from a proxy in this process, like the Calls stream but without batching. It
// calls answer once, possibly before it returns. The id is for Cancel.
func (n *Node) Take(call *consensusv1.Call, answer func(*consensusv1.Call, *consensusv1.Answer)) (id uint64) {
	return n.server.Take(call, answer)
}

// Cancel reports that the client of a call started by Take has gone.
func (n *Node) Cancel(id uint64) { n.server.Cancel(id) }

// Healthy returns nil if the node has joined, its database is not known to be damaged, its disk has space, no other
// generation outnumbers its own and it can answer a linearizable read within the context. Otherwise the error names the cause.
func (n *Node) Healthy(ctx context.Context) error { return httpapi.Healthy(ctx, n.describe.Backend) }

// Listed reports whether the applied member list has this node's name and client URLs and, with
// --auto-membership, whether the node has become a voter with current data. It also waits for the initial root
// password to take effect.
func (n *Node) Listed() bool {
	return n.tracker.Listed() && (!n.cfg.auto.Enabled || n.reconciler.Settled()) && !n.describe.Backend.AwaitsAuth()
}

// IsLimitedUser reports whether auth is enabled and name is that of a user without the root role, and not that
// of a member.
func (n *Node) IsLimitedUser(name string) bool { return n.views.IsLimitedUser(name) }

// Close flushes pending writes and unlocks the data directory. Call it after the Parts have ended.
func (n *Node) Close() error {
	if n.transport != nil {
		n.transport.Close() // does nothing if the Parts ran
	}
	var index store.Index
	if keys := n.views.Keys(); keys != nil && !n.volume.State().Low {
		index = keys
	}
	n.views.Close()
	if err := n.disk.CloseWithIndex(index); err != nil {
		return failure.Wrap(failure.Storage, "the data directory was not closed cleanly", err)
	}
	return nil
}

func (n *Node) leads() bool { return n.raft.Status().Leader == n.memberID }

// forward passes a call to the leader.
func (n *Node) forward(ctx context.Context, leader uint64, call *consensusv1.Call) (*consensusv1.Answer, error) {
	m, _ := n.views.Members().Get(leader)
	return n.client.Forward(ctx, m, call)
}

// ServerOptions returns the options with which the server of the peer URLs accepts the largest requests, and
// refuses callers that belong to another generation of the cluster.
func (n *Node) ServerOptions() []grpc.ServerOption {
	options := generation.ServerOptions(n.self.Lineage)
	return append(options, grpc.MaxRecvMsgSize(transport.ServerMessageBytes(requestBytesMost)))
}

// PeerHTTP returns the handler for etcd's routes on the peer port: /version and /members.
func (n *Node) PeerHTTP() http.Handler { return httpapi.Peer(n.clusterID, n.views) }
