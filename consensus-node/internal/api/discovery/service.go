// Package discovery tracks the proxies, watch-hubs and lease-services that are connected to this node,
// and sends them the cluster's topology.
package discovery

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/version"
)

const refusalLogInterval = 10 * time.Second

// Service implements the Join call of the Consensus service.
type Service struct {
	backend  *backend.Backend
	registry *Registry
	run      uint64
	// refusals limits the warnings about services that are too old, because they retry forever.
	refusals rate.Sometimes
}

// New returns a Service that records its callers in registry. run identifies this start of the process.
func New(b *backend.Backend, registry *Registry, run uint64) *Service {
	return &Service{backend: b, registry: registry, run: run, refusals: rate.Sometimes{Interval: refusalLogInterval}}
}

// topologyInterval is how often an unchanged topology is confirmed. Packet loss does not end a stream,
// so receivers need this heartbeat to expire the topology of a silent node.
const topologyInterval = time.Second

// Join registers the caller while its stream is open. It sends the topology immediately, after each
// change and every topologyInterval.
func (s *Service) Join(stream consensusv1.Consensus_JoinServer) error {
	first, err := stream.Recv()
	if err != nil {
		return backend.EndOfStream(err)
	}
	var id uint64
	if first.GetName() != "" { // other callers only ask for the topology
		if err := s.checkRelease(first); err != nil {
			return err
		}
		id = s.registry.add(first)
		defer s.registry.remove(id)
	}

	ctx, cancel := context.WithCancelCause(stream.Context())
	go func() {
		for {
			next, err := stream.Recv()
			if err != nil {
				cancel(err)
				return
			}
			s.registry.set(id, next)
		}
	}()
	return backend.EndOfStream(s.sendTopologies(ctx, stream))
}

// checkRelease refuses a service that is too old. Without a topology, that service serves no client.
func (s *Service) checkRelease(service *consensusv1.Announcement) error {
	err := version.CheckPeer(service.GetVersion())
	if err == nil {
		return nil
	}
	s.refusals.Do(func() { // the service may not log the error
		s.backend.Logger.Warn("refused a service that is too old", "service", service.GetName(), "reason", err)
	})
	return status.Error(codes.FailedPrecondition, err.Error())
}

func (s *Service) sendTopologies(ctx context.Context, stream consensusv1.Consensus_JoinServer) error {
	select {
	case <-s.backend.Compared:
	case <-s.backend.Raft.Stopped():
		return rpctypes.ErrGRPCStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	var last *consensusv1.Topology
	ticker := clock.Boottime{}.NewTicker(topologyInterval)
	defer ticker.Stop()
	for due := false; ; {
		_, leaderChanged := s.backend.Raft.Leadership()
		changed := s.registry.watch()
		topology, err := s.Topology()
		if err != nil {
			return err
		}
		if unchanged := proto.Equal(topology, last); !unchanged || due {
			if err := stream.Send(message(topology, unchanged)); err != nil {
				return fmt.Errorf("sending a topology: %w", err)
			}
		}
		last, due = topology, false
		select {
		case <-changed:
		case <-leaderChanged:
		case <-ticker.C():
			due = true
		case <-s.backend.Raft.Stopped():
			return rpctypes.ErrGRPCStopped
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// message returns what to send to the caller for a topology. The receiver owns it.
func message(topology *consensusv1.Topology, unchanged bool) *consensusv1.Topology {
	if unchanged {
		return &consensusv1.Topology{Unchanged: true}
	}
	return proto.CloneOf(topology)
}

// Topology returns what a Join stream would send now.
func (s *Service) Topology() (*consensusv1.Topology, error) {
	view, err := s.backend.Node.Current()
	if err != nil {
		return nil, err
	}
	defer view.Release()
	raft, model := s.backend.Raft.Status(), s.backend.Limits.Timing
	member := s.backend.MemberStatus()
	topology := &consensusv1.Topology{
		ClusterId: s.backend.ClusterID, MemberId: s.backend.MemberID, Leader: raft.Leader, Term: raft.Term,
		Services: s.registry.list(), LeaseMembership: view.Leases.Cluster(),
		Busy: s.registry.busy.Load(), Unhealthy: member.Judge().Reads != nil, Stalled: member.Stalled,
		AuthVersion: uint64(view.Auth.Version()), Degraded: s.backend.Raft.Degraded(), Zone: s.backend.Zone,
		Release:         version.Holdfast,
		Run:             s.run,
		InitialPeerUrls: s.backend.InitialPeerURLs,
		Fenced:          view.Alarms.Fenced(),
		WritesStalled:   member.WritesStalled,
		HeartbeatMs:     uint32(model.Heartbeat.Milliseconds()), ElectionMs: uint32(model.Election.Milliseconds()),
	}
	if raft.Leader == 0 {
		topology.Applied = view.Index
	}
	if s.backend.Replica && raft.Learner {
		topology.ReplicaCurrent = new(s.registry.current.Load() && !topology.GetUnhealthy())
	}
	topology.Conflict, topology.Outnumbered = s.backend.Conflict()
	guard := s.backend.Network.Guard()
	guard.SawServices(topology.GetServices())
	topology.OpenPorts = guard.OpenPorts()
	// A node that is missing from its own list has just joined and has a stale list, or was removed.
	if _, ok := view.Members.Get(s.backend.MemberID); !ok {
		return topology, nil
	}
	topology.MembersVersion, topology.LineagePending = view.Members.Changes(), view.GenerationPending()
	for _, m := range view.Members.Members() {
		topology.Members = append(topology.Members, &consensusv1.Member{
			Id: m.ID, Name: m.Name, PeerUrls: m.PeerURLs, ClientUrls: m.ClientURLs, Learner: m.Learner,
			Replica: s.isReplica(m), UnlistedUrls: s.backend.UnlistedURLs(m),
		})
		if !m.Learner { // in steps, because each change is broadcast
			trip := s.backend.RoundTrip(m.ID).Truncate(100 * time.Millisecond)
			topology.RoundTripMs = max(topology.RoundTripMs, uint32(trip.Milliseconds()))
		}
	}
	return topology, nil
}

// isReplica reports whether m is known to be a read replica. The ID of one that joined by itself says so;
// one that an operator added is known only from its connections.
func (s *Service) isReplica(m member.Member) bool {
	return automember.Replica(m) || m.Learner && s.backend.RanAsReplica(m.ID)
}
