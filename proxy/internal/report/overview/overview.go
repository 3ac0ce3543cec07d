// Package overview serves the list of members and service instances, with the verdict on them, for
// `holdfast status` and the console.
// The proxy asks every member, so the caller needs only the client port, and no quorum is required.
package overview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/report/verdict"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/network/peerauth"
)

// askTimeout is how long a member has to answer before it is listed as down.
const askTimeout = 2 * timing.T

// roundTripsPerAsk is what a healthy member may need to answer: one, and up to four for its read barrier.
const roundTripsPerAsk = 5

// Server implements statusv1.ClusterServer.
type Server struct {
	statusv1.UnimplementedClusterServer
	Cluster *cluster.Client
	Calls   *calls.Client
	// Permit returns an error unless the caller may see the overview.
	Permit func(context.Context) error
	// Separate is set unless the proxy is part of a standalone member.
	Separate bool
}

// member is one member with its answers. Err is set if it did not answer.
type member struct {
	cluster.Member
	status *pb.StatusResponse
	// description is nil for a release that does not serve statusv1.Node.
	description *statusv1.DescribeResponse
	// stalled is set if the member knows a leader, but its read barrier timed out.
	stalled bool
	// replica is set if any node lists the member as a read replica.
	replica bool
	// current is nil unless the member is a running replica, and says whether it keeps up with the leader.
	current *bool
	// refuses is set if Err says that the proxy lacks the member's cluster secret.
	refuses bool
}

// Overview asks all members concurrently. It fails only if the proxy has never seen a member list,
// Permit fails, or the caller's deadline is too near to distinguish a far member from one that is down.
func (s *Server) Overview(ctx context.Context, request *statusv1.OverviewRequest) (*statusv1.OverviewResponse, error) {
	state, _ := s.Cluster.State()
	if len(state.Members) == 0 && s.refused(state.Err()) {
		return nil, status.Error(codes.Unavailable, "holdfast: the consensus nodes refuse this proxy: "+
			"give it their --cluster-secret-file, or a peer certificate that no client can have")
	}
	if len(state.Members) == 0 {
		return nil, status.Errorf(codes.Unavailable, "holdfast: no member list is known: %v",
			cmp.Or(state.Err(), errStarting))
	}
	if err := s.Permit(ctx); err != nil {
		return nil, err
	}
	members := make([]member, len(state.Members))
	var asking sync.WaitGroup
	var hurried atomic.Bool
	linksDue := time.Now().Add(timeoutFor(ctx, state, cluster.Member{}))
	for i, m := range state.Members {
		members[i].Member, members[i].replica = m, m.Learner && listedAsReplica(state, m.ID)
		if report := state.Reports[m.Address]; report != nil {
			members[i].current = report.ReplicaCurrent
		}
		asking.Go(func() {
			timeout := timeoutFor(ctx, state, m)
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			switch err := s.ask(ctx, &members[i], request.GetEvents()); {
			case err == nil:
				members[i].Err = nil
			case m.Err != nil: // the Join stream's error is the more precise one
			case status.Code(err) == codes.DeadlineExceeded:
				members[i].Err = fmt.Errorf("no response for %v", timeout)
			default:
				members[i].Err = cluster.Cause(err)
			}
			members[i].refuses = s.refused(members[i].Err)
			if deadline, _ := ctx.Deadline(); time.Until(deadline) <= 0 && timeout < roundTripsPerAsk*state.Timing.RoundTrip {
				hurried.Store(true)
			}
		})
	}
	asking.Wait()
	if hurried.Load() {
		return nil, status.Errorf(codes.DeadlineExceeded, "holdfast: the deadline is too near for members that are %v apart", state.Timing.RoundTrip)
	}
	s.awaitLinks(ctx, members, linksDue)
	rows := memberRows(members)
	overview := verdict.Overview(append(rows, serviceRows(state, members)...))
	if request.GetDetails() {
		addDetails(rows)
	}
	identify(overview, state, members)
	overview.Events = mergeEvents(members)
	return overview, nil
}

// refused reports whether a node has refused the proxy for lack of the cluster secret. A standalone member needs
// none. The errors of Join streams keep only their text.
func (s *Server) refused(err error) bool {
	return s.Separate && err != nil && strings.Contains(err.Error(), status.Convert(peerauth.ErrUnproven).Message())
}

// timeoutFor returns the time that a member has to answer. A far replica's own timeouts are longer than the cluster's.
func timeoutFor(ctx context.Context, state *cluster.State, m cluster.Member) time.Duration {
	report := state.Reports[m.Address]
	timeout := state.Timing.Max(timing.OfMilliseconds(report.GetHeartbeatMs(), report.GetElectionMs())).Of(askTimeout)
	if deadline, ok := ctx.Deadline(); ok { // leave time to answer
		return min(timeout, (time.Until(deadline) / 2).Round(time.Millisecond))
	}
	return timeout
}

func listedAsReplica(state *cluster.State, id uint64) bool {
	for _, report := range state.Reports {
		if slices.ContainsFunc(report.GetMembers(), func(m *consensusv1.Member) bool { return m.GetId() == id && m.GetReplica() }) {
			return true
		}
	}
	return false
}

var errStarting = errors.New("the consensus node that this proxy contacts is still joining the cluster")

// ask fills in the member's answers, or none if it fails. For a member that was unreachable it waits
// for the next connection attempt, so that one that has just started is not listed as down.
func (s *Server) ask(ctx context.Context, m *member, events bool) error {
	conn, err := s.Cluster.Pool().Get(m.Address)
	if err != nil {
		return err
	}
	// A member can know a leader that does not hear it, or that has lost its quorum. A barrier tests both.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	barrier := make(chan error, 1)
	go func() {
		_, err := s.Calls.Ask(ctx, m.Address,
			&calls.Call{Method: consensusv1.Method_METHOD_READ_BARRIER, Credentials: api.InternalCredentials()})
		barrier <- err
	}()
	askStatus := sync.OnceValues(func() (*consensusv1.Answer, error) {
		return s.Calls.Ask(ctx, m.Address, &calls.Call{
			Method: consensusv1.Method_METHOD_STATUS, Credentials: api.InternalCredentials(),
		})
	})
	if m.Err == nil { // one round trip for both calls
		go func() { _, _ = askStatus() }()
	}
	description, err := statusv1.NewNodeClient(conn).Describe(ctx, &statusv1.DescribeRequest{Events: events}, grpc.WaitForReady(m.Err != nil))
	if err != nil {
		return err
	}
	answer, err := askStatus()
	if err != nil {
		return err
	}
	response := &pb.StatusResponse{}
	if err := proto.Unmarshal(answer.GetResponse(), response); err != nil {
		return err
	}
	if id := response.GetHeader().GetMemberId(); id != m.ID {
		return fmt.Errorf("a different member (%x) is running at this address", id)
	}
	m.status, m.description = response, description
	m.stalled = response.GetLeader() != 0 && !m.Learner && status.Code(<-barrier) == codes.DeadlineExceeded
	return nil
}

// memberRows lists the members. Lag is the distance from the highest commit index that any reported.
func memberRows(members []member) []verdict.Instance {
	var commit, term uint64
	for _, m := range members {
		commit = max(commit, m.status.GetRaftIndex(), m.status.GetRaftAppliedIndex())
		if m.status.GetLeader() != 0 {
			term = max(term, m.status.GetRaftTerm())
		}
	}
	rows := make([]verdict.Instance, len(members))
	for i, m := range members {
		row := &statusv1.Instance{
			Name: m.Name, MemberId: m.ID, Address: m.Address, Version: m.description.GetVersion(), Role: m.role(term),
			Warnings: m.description.GetWarnings(), Memory: m.description.GetMemory(),
		}
		if m.description != nil {
			row.VerifiedAgeMs = m.description.VerifiedAgeMs //nolint:protogetter // nil means unknown
		}
		if m.Err != nil {
			setHealth(row, statusv1.Health_HEALTH_DOWN, m.Err.Error())
		} else {
			row.Lag = new(commit - m.status.GetRaftAppliedIndex())
			problems := nameAlarms(m.status.GetErrors(), members)
			if m.current != nil && !*m.current {
				problems = append(problems, "it does not keep up with the leader, so other members serve its reads")
			}
			if m.description.GetStarting() {
				problems = append(problems, "it does not serve clients yet")
			}
			if m.stalled {
				problems = append(problems, verdict.Stalled)
			}
			if m.Degraded != "" {
				problems = append(problems, verdict.DegradedPrefix+m.Degraded)
			}
			setHealth(row, statusv1.Health_HEALTH_UNHEALTHY, strings.Join(problems, "; "))
		}
		rows[i] = verdict.Instance{
			Instance: row, Status: m.status, Description: m.description, Causes: m.causes(), Refuses: m.refuses,
		}
	}
	slices.SortFunc(rows, func(a, b verdict.Instance) int {
		return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetMemberId(), b.GetMemberId()))
	})
	return rows
}

// causes returns the causes of the member's problems, or nil if it did not answer.
func (m member) causes() *consensusv1.Causes {
	if m.Err != nil {
		return nil
	}
	causes := &consensusv1.Causes{}
	proto.Merge(causes, m.description.GetCauses())
	causes.NoLeader = m.status.GetLeader() == 0
	causes.Stalled = m.stalled
	causes.Degraded = m.Degraded != ""
	return causes
}

// alarmError matches an alarm among the errors of a Status, which have the protobuf text format.
var alarmError = regexp.MustCompile(`^memberID:\s*(\d+)\s+alarm:\s*(\w+)\s*$`)

// nameAlarms returns the errors of a Status, with a member's name or hexadecimal ID in place of each decimal ID.
func nameAlarms(errs []string, members []member) []string {
	errs = slices.Clone(errs)
	for i, text := range errs {
		if match := alarmError.FindStringSubmatch(text); match != nil {
			id, _ := strconv.ParseUint(match[1], 10, 64) // it was printed from a uint64
			name := ""
			if at := slices.IndexFunc(members, func(m member) bool { return m.ID == id }); at >= 0 {
				name = members[at].Name
			}
			errs[i] = fmt.Sprintf("alarm:%s on %s", match[2], cmp.Or(name, strconv.FormatUint(id, 16)))
		}
	}
	return errs
}

// role returns the member's role. term is the highest in which any member knows a leader.
func (m member) role(term uint64) statusv1.Role {
	switch {
	case m.replica, m.current != nil:
		return statusv1.Role_ROLE_REPLICA
	case m.Learner:
		return statusv1.Role_ROLE_LEARNER
	case m.Err != nil:
		return statusv1.Role_ROLE_VOTER
	case m.status.GetLeader() == m.ID && m.status.GetRaftTerm() == term:
		return statusv1.Role_ROLE_LEADER
	}
	return statusv1.Role_ROLE_FOLLOWER
}

// setHealth sets the row's health and reason. If reason is empty, it marks the row healthy instead.
func setHealth(row *statusv1.Instance, health statusv1.Health, reason string) {
	row.Health, row.Reason = health, strings.ToValidUTF8(reason, "?")
	if reason == "" {
		row.Health = statusv1.Health_HEALTH_HEALTHY
	}
}
