// Package api assembles the services of a consensus node, and serves the Calls stream with its flow
// control. Each subpackage owns one part:
//
//   - request: admission, validation, reads and writes of every client call
//   - authorize: identities, permissions, logins and changes of users and roles
//   - maintenance: status, leader transfer, defragmentation, hashes and snapshots
//   - membership: changes of the member list
//   - changefeed: live and past changes, for watch-hubs and lease-services
//   - leaseowner: heartbeats, expiries and checkpoints of lease-services
//   - discovery: connected services and the topology
//   - usage: load reports of proxies, and storage by prefix
//   - admin: etcd's gRPC services on the admin port
//   - backend: dependencies and encoding that the parts share
//
// # Guarantees
//
// A call gets exactly one answer unless its stream ends. An answer has NotProposed set only if Raft
// certainly never accepted the write, or lost it for good. A linearizable answer includes everything acknowledged before the
// call arrived. No request makes the node panic, and each stream's queues are bounded.
//
// A streamed response (Snapshot, RangeStream) is sent at its reader's pace, uses the memory of one
// message, and ends with its caller's context. A range holds no read snapshot while it waits for its reader.
// A Range or Txn that is sent in parts holds one, and fails when its proxy has taken nothing for 10 s.
// A snapshot holds a database transaction, and fails when its reader has read nothing for a minute.
package api

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/changefeed"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/discovery"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/leaseowner"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/maintenance"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/membership"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/request"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/usage"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// Config holds the dependencies of a Server. The function fields are documented at the constructors that New
// passes them to.
type Config struct {
	Backend   *backend.Backend
	Guard     *writeguard.Guard
	Registry  *discovery.Registry
	Ring      *outbox.Ring
	Origin    outbox.Origin
	Tokens    authorize.Tokens
	Passwords *authorize.Hasher

	ClaimCopy   func(bytes int64) (release func(), err error)
	ActiveSince func(id uint64) time.Time
	Silence     func(ctx context.Context, member, term uint64) (time.Duration, error)
	Forward     func(ctx context.Context, leader uint64, call *consensusv1.Call) (*consensusv1.Answer, error)
	CheckPorts  func(context.Context) error
}

// Server implements the Consensus service. It serves Calls itself, and its embedded parts serve the
// other methods.
type Server struct {
	*request.Dispatcher
	*membership.Manager
	*changefeed.Source
	*leaseowner.Coordinator
	*discovery.Service
	consensusv1.UnsafeConsensusServer // a method without an implementation fails to compile

	backend   *backend.Backend
	usage     *usage.Service
	forwarder *leaseowner.Forwarder
	// deferredBytes is the size of the answers, over all streams, that wait for space in their queues.
	deferredBytes atomic.Int64
	answerQueues  sync.Map // its keys are the queues of the open streams
}

// New returns a Server. The caller must run RunLeases.
func New(cfg Config) *Server {
	b := cfg.Backend
	members := membership.New(b, cfg.ActiveSince)
	forwarder := &leaseowner.Forwarder{Timing: b.Limits.Timing}
	coordinator := leaseowner.New(b, cfg.Silence, cfg.Registry)
	return &Server{
		Dispatcher: request.New(request.Config{
			Backend: b, Guard: cfg.Guard, Membership: members, Forward: cfg.Forward, AskOwner: forwarder.Ask,
			SubmitRevoke: coordinator.SubmitRevoke,
			Maintenance:  maintenance.New(b, cfg.Guard.QuotaBytes, cfg.ClaimCopy),
			Auth: &authorize.Service{
				Backend: b, Tokens: cfg.Tokens, Passwords: cfg.Passwords, CheckPorts: cfg.CheckPorts,
			},
		}),
		Manager:     members,
		Source:      changefeed.New(b, cfg.Ring, cfg.Origin),
		Coordinator: coordinator,
		Service:     discovery.New(b, cfg.Registry, cfg.Origin.Run),
		backend:     b,
		usage:       usage.New(b),
		forwarder:   forwarder,
	}
}

// Register adds the services for proxies, watch-hubs and lease-services to a server.
func (s *Server) Register(registrar grpc.ServiceRegistrar) {
	consensusv1.RegisterConsensusServer(registrar, s)
	leasev1.RegisterForwarderServer(registrar, s.forwarder)
	statusv1.RegisterNodeUsageServer(registrar, s.usage)
}
