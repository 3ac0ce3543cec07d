package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
)

// errPending is reported for a node whose generation has no number yet. A service must remember
// nothing of it, because it could not notice another restore.
var errPending = errors.New("waiting for the first leader of a new or restored cluster")

// generationOf returns the generation of the node that sent a report. It is unknown for a node that reports
// no members, which has just joined and may be replaying the log of earlier generations.
func generationOf(report *consensusv1.Topology) generation.ID {
	if len(report.GetMembers()) == 0 || report.GetLineagePending() {
		return generation.ID{}
	}
	return generation.ID{Cluster: report.GetClusterId(), Generation: report.GetLeaseMembership().GetLineage()}
}

// otherGenerationError rejects a node of another cluster, or of another generation of the same cluster.
type otherGenerationError struct {
	theirs, ours generation.ID
	report       *consensusv1.Topology
	standalone   bool
}

func (e *otherGenerationError) hasLeader() bool { return e.report.GetLeader() != 0 }

func (e *otherGenerationError) Error() string {
	if e.theirs.Cluster == e.ours.Cluster {
		return fmt.Sprintf("node belongs to another generation of the cluster (generation %d, expected %d, has a leader: %t): "+
			"keep the data of both until holdfast status has shown which is wanted", e.theirs.Generation, e.ours.Generation, e.hasLeader())
	}
	remedy := "check --consensus-endpoints"
	if e.standalone { // it has no such flag
		remedy = "check where this address leads; if that process belongs in this cluster, it must be added with etcdctl member add, " +
			"and started with another, empty --data-dir and --initial-cluster-state existing"
	}
	return fmt.Sprintf("node belongs to cluster %016x, expected %016x: %s", e.theirs.Cluster, e.ours.Cluster, remedy)
}

// admit returns an error if the service must not use the node at address. The node in the service's own
// process is always right.
func (s *State) admit(address string, report *consensusv1.Topology) error {
	theirs, unknown := generationOf(report), generation.ID{}
	switch {
	case s.own != "" && address == s.own:
		return nil
	case report.GetLineagePending():
		return errPending
	case s.ClusterID != 0 && report.GetClusterId() != s.ClusterID, s.History != unknown && theirs != unknown && theirs != s.History:
		return &otherGenerationError{
			theirs: generation.ID{Cluster: report.GetClusterId(), Generation: theirs.Generation},
			ours:   generation.ID{Cluster: s.ClusterID, Generation: s.History.Generation},
			report: report, standalone: s.own != "",
		}
	}
	return s.identify(address, report)
}

// replaced reports whether the rejection of a node shows that the service's generation has ended. A later
// generation of the cluster always does. Any other node could be a leftover or a misconfigured member,
// so it must have a leader, answer at an address that was ours, and be all that the service can reach. The service
// must also choose that node's cluster when it starts again.
func (s *State) replaced(rejection error, wasOurs bool) bool {
	other, ok := errors.AsType[*otherGenerationError](rejection)
	if !ok || s.own != "" { // the service exits with its node
		return false
	}
	later := other.theirs.Cluster == other.ours.Cluster && other.theirs.Generation > other.ours.Generation
	return later || other.hasLeader() && wasOurs && len(s.Reports) == 0 && s.hasMost(other.theirs.Cluster)
}

// Conflict returns an error while the service may be using the wrong one of two clusters:
//
//   - A node reports that another generation outnumbers its own.
//   - At least half of the configured endpoints belong to one other cluster or generation.
//   - The service has a node in its own process, and an initial member that has never joined runs in another cluster.
func (s *State) Conflict() error {
	for _, m := range s.Members {
		if report := s.Reports[m.Address]; report.GetOutnumbered() && (s.own == "" || m.Address == s.own) {
			return errors.New(report.GetConflict())
		}
	}
	if s.own != "" {
		return s.secondCluster()
	}
	endpoints := map[generation.ID]int{}
	for e, other := range s.strangers {
		if endpoints[other.theirs]++; 2*endpoints[other.theirs] >= len(s.configured) {
			return fmt.Errorf("--consensus-endpoints belong to different clusters: %s: %w", e.Address, other)
		}
	}
	return nil
}

func (s *State) secondCluster() error {
	for _, m := range s.list.GetMembers() {
		other, ok := errors.AsType[*otherGenerationError](s.Member(m.GetId()).Err)
		if ok && other.hasLeader() && m.GetName() != "" && len(m.GetClientUrls()) == 0 &&
			slices.ContainsFunc(other.report.GetMembers(), func(theirs *consensusv1.Member) bool { return theirs.GetName() == m.GetName() }) {
			return fmt.Errorf("this is a second cluster beside that of the initial member %q: %w", m.GetName(), other)
		}
	}
	return nil
}

// strangers yields the endpoints of --consensus-endpoints that belong to another cluster or generation. A member
// without a leader that is left of an earlier generation of the same cluster does not count.
func (s *State) strangers(yield func(Endpoint, *otherGenerationError) bool) {
	for _, e := range s.configured {
		other, ok := errors.AsType[*otherGenerationError](s.failures[e.Address])
		if ok && s.own == "" && (other.hasLeader() || other.theirs.Cluster != other.ours.Cluster) && !yield(e, other) {
			return
		}
	}
}

// ServerOptions returns the options with which the service's own server refuses callers of another generation.
func (c *Client) ServerOptions() []grpc.ServerOption {
	return generation.ServerOptions(func() (generation.ID, bool) { return c.generation(), true })
}

func (c *Client) generation() generation.ID {
	state, _ := c.State()
	return state.History
}

// networkConn is a Conn to another process.
type networkConn interface {
	Conn
	GetState() connectivity.State
}

// generationConn names the service's generation in each call. While the wrong member answers at its address, it
// carries only the Join stream, which finds out when that ends. Each attempt to join closes the connection, so short calls
// such as a lease-service's heartbeats would succeed while all streams keep failing.
type generationConn struct {
	networkConn
	client  *Client
	address string
}

// prepare returns the context for a call, or an Unavailable error if the call must not be sent.
func (c generationConn) prepare(ctx context.Context, method string) (context.Context, error) {
	state, _ := c.client.State()
	if err := state.failures[c.address]; errors.Is(err, errOtherMember) && method != consensusv1.Consensus_Join_FullMethodName {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return state.History.Attach(ctx), nil
}

func (c generationConn) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	ctx, err := c.prepare(ctx, method)
	if err != nil {
		return err
	}
	return c.networkConn.Invoke(ctx, method, request, reply, options...)
}

func (c generationConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, err := c.prepare(ctx, method)
	if err != nil {
		return nil, err
	}
	return c.networkConn.NewStream(ctx, desc, method, options...)
}
