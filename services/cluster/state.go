package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
)

// errConnecting is reported for an endpoint whose first connection attempt is still in progress.
var errConnecting = errors.New("connecting")

// State is what is known of the consensus tier at one moment. It is immutable: Joined and Lost
// return a new State. It does no I/O and reads no clock.
type State struct {
	// ClusterID is 0 until the service has chosen its cluster.
	ClusterID uint64
	// History is the generation of the node in this process, or else the one that the service chose when it started.
	History generation.ID
	// Term is the highest term ever reported, unless no reachable node has it and a majority follows a leader
	// in a lower one. Leader is the member that a reachable node reports as the leader of that term, or 0.
	Term, Leader uint64
	// Members is the newest member list in order of preference: as configured, then by ID. It is kept
	// while no node is reachable.
	Members []Member
	// Endpoints are those to open Join streams to, in order of preference. They include the configured ones
	// while no node is reachable, because the member list may be out of date.
	Endpoints []Endpoint
	// Reports has the latest report of each reachable node, by address.
	Reports map[string]*consensusv1.Topology
	// Timing has the longest values among the reachable voters and the node in this process. A far learner
	// can thus have longer ones without slowing the others. It is kept while none of them reports any.
	Timing timing.Model

	configured []Endpoint
	own        string
	ownID      uint64
	ownDecided bool                  // the node in this process has reported, and its generation is not pending
	list       *consensusv1.Topology // the report that Members comes from
	failures   map[string]error
	// runs has the start of each member's process, from the last report that came from the member.
	runs map[uint64]uint64
}

// Member is one entry of the member list.
type Member struct {
	ID      uint64
	Name    string
	Learner bool
	Endpoint
	// Err is why the member is unreachable. It is nil while the member is reachable, and until the
	// first attempt to join it has ended.
	Err error
	// Degraded is why the member is much slower than the others ("disk", "cpu" or "network"), or empty. Such a
	// member should get no work that another can do.
	Degraded string
}

// NewState returns the State before any node has reported. own is the address of the node in the
// caller's process, or empty; that member keeps this address even if its peer URLs change.
func NewState(endpoints []string, own string) *State {
	s := &State{own: own, Reports: map[string]*consensusv1.Topology{}, failures: map[string]error{}}
	s.runs = map[uint64]uint64{}
	for _, text := range endpoints {
		s.configured = appendNew(s.configured, dialEndpoint(text))
	}
	s.Endpoints = s.configured
	return s
}

// Joined returns the State after a report from the node at address. It fails if that node belongs to
// another cluster or generation than the first one that reported, or to none yet, or if the address is
// another member's.
func (s *State) Joined(address string, report *consensusv1.Topology) (*State, error) {
	if err := s.admit(address, report); err != nil {
		return s, err
	}
	next := s.clone()
	next.ClusterID, next.Term = report.GetClusterId(), max(s.Term, report.GetTerm())
	next.History = cmp.Or(generationOf(report), s.History)
	next.Reports[address] = report
	next.runs = maps.Clone(s.runs)
	next.runs[report.GetMemberId()] = report.GetRun()
	delete(next.failures, address)
	if address == s.own {
		next.ownID, next.ownDecided = report.GetMemberId(), !report.GetLineagePending()
	}
	next.findLeader()
	if next.newer(report) {
		next.list = report
	}
	next.resolve()
	next.findTiming()
	return next, nil
}

// Lost returns the State after the node at address has become unreachable. cause is nil if the caller
// disconnected on purpose.
func (s *State) Lost(address string, cause error) *State {
	next := s.clone()
	delete(next.Reports, address)
	delete(next.failures, address)
	if cause != nil {
		next.failures[address] = cause
	}
	next.findLeader()
	next.resolve()
	return next
}

// failed is like Lost, but returns s if it already records the cause.
func (s *State) failed(address string, cause error) *State {
	if last := s.failures[address]; last != nil && last.Error() == cause.Error() {
		return s
	}
	return s.Lost(address, cause)
}

// Err returns nil if any node is reachable, and otherwise an error with the cause for each endpoint.
func (s *State) Err() error {
	if len(s.Reports) > 0 {
		return nil
	}
	causes := make([]string, len(s.Endpoints))
	for i, e := range s.Endpoints {
		causes[i] = fmt.Sprintf("%s: %v", e.Address, cmp.Or(s.failures[e.Address], errConnecting))
	}
	return errors.New("no consensus node reached: " + strings.Join(causes, "; "))
}

// LeaderErr returns an error if a leader is reported and this process cannot reach it.
func (s *State) LeaderErr() error {
	if leader := s.Member(s.Leader); leader.Err != nil {
		return fmt.Errorf("leader %q at %s is unreachable: %w", leader.Name, leader.Address, leader.Err)
	}
	return nil
}

// Member returns the member with the ID, or the zero Member if the list has none.
func (s *State) Member(id uint64) Member {
	if i := slices.IndexFunc(s.Members, func(m Member) bool { return m.ID == id }); i >= 0 {
		return s.Members[i]
	}
	return Member{}
}

// Published reports whether a bus message comes from the process that answered last at the address of its member.
// A copy of a member has the same IDs and generation, and may reach the same bus.
func (s *State) Published(m *feedv1.Message) bool {
	run, known := s.runs[m.GetPublisher()]
	return known && run == m.GetPublisherRun() && m.GetClusterId() == s.ClusterID && !s.History.Excludes(m)
}

func (s *State) clone() *State {
	next := *s
	next.Reports, next.failures = maps.Clone(s.Reports), maps.Clone(s.failures)
	return &next
}

func (s *State) findLeader() {
	var highest uint64
	for _, report := range s.Reports {
		highest = max(highest, report.GetTerm())
	}
	// A higher term than that of a working leader was a candidate's, or that of a member with another generation.
	if highest < s.Term && s.ledByMajority(highest) {
		s.Term = highest
	}
	s.Leader = 0
	for _, report := range s.Reports {
		if report.GetTerm() == s.Term && report.GetLeader() != 0 && s.credible(report) {
			s.Leader = report.GetLeader()
		}
	}
}

func (s *State) findTiming() {
	var longest timing.Model
	for address, report := range s.Reports {
		// A service that reaches only learners may be as far from the voters as they are.
		if address == s.own || !fromLearner(report) || !s.voterReports() {
			model := timing.OfMilliseconds(report.GetHeartbeatMs(), report.GetElectionMs())
			model.RoundTrip = time.Duration(report.GetRoundTripMs()) * time.Millisecond
			longest = longest.Max(model)
		}
	}
	s.Timing = cmp.Or(longest, s.Timing)
}

// credible reports whether the leader in a report counts. A learner never campaigns, so it may
// name a leader that is long gone. A replica counts while it keeps up, and another learner if no voter is reachable.
func (s *State) credible(report *consensusv1.Topology) bool {
	if !fromLearner(report) {
		return true
	}
	if report.ReplicaCurrent != nil {
		return report.GetReplicaCurrent()
	}
	return !s.voterReports()
}

func (s *State) voterReports() bool {
	for _, report := range s.Reports {
		if !fromLearner(report) {
			return true
		}
	}
	return false
}

func fromLearner(report *consensusv1.Topology) bool {
	return report.GetLeader() != report.GetMemberId() &&
		slices.ContainsFunc(report.GetMembers(), func(m *consensusv1.Member) bool { return m.GetId() == report.GetMemberId() && m.GetLearner() })
}

// ledByMajority reports whether a majority of the voters, including their leader, report a leader in the term.
func (s *State) ledByMajority(term uint64) bool {
	leaders := map[uint64]uint64{} // by member
	for _, report := range s.Reports {
		if report.GetTerm() == term {
			leaders[report.GetMemberId()] = report.GetLeader()
		}
	}
	voters, following := 0, 0
	for _, m := range s.list.GetMembers() {
		if m.GetLearner() {
			continue
		}
		voters++
		if leader := leaders[m.GetId()]; leader != 0 && leaders[leader] == leader {
			following++
		}
	}
	return following > voters/2
}

// newer reports whether the report's member list replaces the known one. A lagging node, such as one that has
// just joined, reports old lists even in the current term, so the higher list version wins. Lists of one
// version may differ in names and URLs; of those, the leader's is preferred while the leader is reachable.
func (s *State) newer(report *consensusv1.Topology) bool {
	switch {
	case len(report.GetMembers()) == 0:
		return false
	case s.list == nil:
		return true
	case report.GetMembersVersion() != s.list.GetMembersVersion():
		return report.GetMembersVersion() > s.list.GetMembersVersion()
	case report.GetTerm() > s.list.GetTerm(), s.Leader == 0, report.GetMemberId() == s.Leader:
		return true
	}
	for _, other := range s.Reports {
		if other.GetMemberId() == s.Leader {
			return false
		}
	}
	return true
}

// resolve derives Members and Endpoints from the member list and the reports.
func (s *State) resolve() {
	var members []Member
	var endpoints []Endpoint
	if len(s.Reports) == 0 || s.list == nil {
		endpoints = slices.Clone(s.configured)
	}
	for _, m := range s.list.GetMembers() {
		member := Member{ID: m.GetId(), Name: m.GetName(), Learner: m.GetLearner()}
		for _, report := range s.Reports { // the member's own report may be the last to arrive
			member.Degraded = max(member.Degraded, report.GetDegraded()[member.ID])
		}
		candidates := s.candidates(m)
		if at := slices.IndexFunc(candidates, func(e Endpoint) bool { return !s.taken(e, member.ID) }); at >= 0 {
			member.Endpoint, member.Err = candidates[at], s.failures[candidates[at].Address]
		} else if len(candidates) > 0 {
			member.Err = fmt.Errorf("%s: %w", candidates[0].Address, errOtherMember)
		}
		members = append(members, member)
		endpoints = appendNew(endpoints, candidates...)
	}
	slices.SortStableFunc(members, func(a, b Member) int {
		return cmp.Or(s.compare(a.Endpoint, b.Endpoint), cmp.Compare(a.ID, b.ID))
	})
	slices.SortStableFunc(endpoints, s.compare)
	s.Members, s.Endpoints = members, endpoints
}

// compare orders configured endpoints as configured, and before all others.
func (s *State) compare(a, b Endpoint) int {
	rank := func(e Endpoint) int {
		if i := index(s.configured, e.Address); i >= 0 {
			return i
		}
		return len(s.configured)
	}
	return cmp.Compare(rank(a), rank(b))
}

func index(endpoints []Endpoint, address string) int {
	return slices.IndexFunc(endpoints, func(e Endpoint) bool { return e.Address == address })
}

// find returns the endpoint with the address, with the default scheme if there is none.
func (s *State) find(endpoints []Endpoint, address string) Endpoint {
	if i := index(endpoints, address); i >= 0 {
		return endpoints[i]
	}
	return dialEndpoint(address)
}

func appendNew(endpoints []Endpoint, more ...Endpoint) []Endpoint {
	for _, e := range more {
		if e.Address != "" && index(endpoints, e.Address) < 0 {
			endpoints = append(endpoints, e)
		}
	}
	return endpoints
}
