package edge

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/liveness"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

// Leases is the leader's judgement of who is alive among the lease-service instances, shared by the calls that feed it and the
// loop that acts on it.
type Leases struct {
	now func() time.Duration

	mu     sync.Mutex
	keeper *liveness.Keeper
	led    uint64 // the term in which this node leads, as far as the keeper was told, or 0
	// open is the last change of view if nobody knows what became of its proposal, and opened the term that it was decided in.
	open   *journalv1.ViewChange
	opened uint64
	// changing holds a token from the decision on a change of view to the end of its proposal, whoever still waits for that.
	changing chan struct{}
	timeline liveness.Timeline
}

// NewLeases makes it; now reads a clock that goes on while the machine sleeps.
func NewLeases(now func() time.Duration) *Leases {
	return &Leases{now: now, keeper: liveness.New(), changing: make(chan struct{}, 1)}
}

// at runs f on the keeper as of the given leadership (0: this node does not lead). Whoever uses the keeper says so first: between two
// of its own terms another leader may have confirmed heartbeats that this keeper never saw, and what it heard before
// must not decide.
func (l *Leases) at(term uint64, f func(keeper *liveness.Keeper, now time.Duration)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	if term < l.led && term != 0 {
		return // asked by someone who read the leadership before it was lost and won again
	}
	if term != l.led {
		l.led = term
		l.keeper.Follow()
		if term != 0 {
			l.keeper.Lead(now)
		}
	}
	f(l.keeper, now)
}

// observe adds a state that the node has applied to the timeline.
func (l *Leases) observe(table *lease.View, hasLeader bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timeline.Observe(l.now(), table.Sequence(), table.Cluster(), hasLeader)
}

// observeCurrent adds the node's current state to the timeline.
func (l *Leases) observeCurrent(n *node.Node, hasLeader bool) {
	if view, err := n.Current(); err == nil {
		l.observe(view.Leases, hasLeader)
		view.Release()
	}
}

// page returns a page of an observed lease table, with the ages of its checkpoints.
func (l *Leases) page(table *lease.View, after int64, limit int) *consensusv1.LeaseTableResponse {
	leases, more := table.Page(after, limit)
	response := &consensusv1.LeaseTableResponse{
		Sequence: table.Sequence(), View: table.Cluster(), More: more, Leases: make([]*consensusv1.LeaseEntry, len(leases)),
	}
	for i, row := range leases {
		response.Leases[i] = &consensusv1.LeaseEntry{
			Id: row.ID, TtlS: row.TTLS, RemainingTtlS: row.RemainingTTLS, GrantedSequence: row.GrantedSequence,
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	// Milliseconds truncates, so both values get one more on the safe side.
	response.SettledInMs = new(uint32(l.timeline.SettledIn(now).Milliseconds() + 1))
	for i, row := range leases {
		if row.RemainingTTLS > 0 {
			age := l.timeline.Age(now, row.CheckpointSequence, row.RemainingTTLS >= row.TTLS)
			response.Leases[i].CheckpointAgeMs = new(age.Milliseconds() - 1)
		}
	}
	return response
}

// due gives the change of view to propose in a term, if any. One whose outcome is open is due again, whatever was heard since, until the
// view has moved on: its earlier proposal is before the later one in the log or nowhere, so the outcome of that one settles both. In
// another term it is no matter: a leader confirms nothing before it has applied what its log has of earlier terms, and the rest is lost.
func (l *Leases) due(term uint64, view *feedv1.View) (change *journalv1.ViewChange) {
	l.at(term, func(keeper *liveness.Keeper, now time.Duration) {
		if l.opened != term || l.open.GetFromEpoch() != view.GetEpoch() {
			l.open = nil
		}
		if change = l.open; change == nil {
			change = keeper.Decide(now, view)
		}
	})
	return change
}

// errOpen refuses to confirm anybody for now.
var errOpen = status.Error(codes.Unavailable, "holdfast: it is not known yet what became of a change of the lease view")

// ended takes in how the proposal of a change ended that was due in a term. The error is errOpen, if the change may still come true.
func (l *Leases) ended(term uint64, change *journalv1.ViewChange, outcome propose.Outcome) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case outcome.Err == nil, errors.Is(outcome.Err, lease.ErrEpoch), errors.Is(outcome.Err, lease.ErrInstances):
		l.open = nil // apply has said so
	case !outcome.NotProposed:
		l.open, l.opened = change, term
	}
	if l.open != nil { // by this proposal or an earlier one
		return errOpen
	}
	return nil
}

// RunLeases follows leadership and changes the view when it is due, until the context ends.
func (s *Server) RunLeases(ctx context.Context) error {
	ticker := clock.Boottime{}.NewTicker(liveness.Margin / 2)
	defer ticker.Stop()
	leading := &leading{}
	defer leading.end()
	for {
		_, changed := s.cfg.Raft.Leadership()
		term := s.ledTerm()
		s.cfg.Leases.observeCurrent(s.cfg.Node, s.cfg.Raft.Status().Leader != 0)
		leading.follow(ctx, term, s.inherit)
		if term != 0 {
			_ = s.changeView(ctx, term) // the next tick tries again
		} else {
			s.cfg.Leases.at(0, func(*liveness.Keeper, time.Duration) {})
		}
		select {
		case <-ticker.C():
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// leading has something run once for each term in which this node leads, as long as it does.
type leading struct {
	term    uint64
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (l *leading) follow(ctx context.Context, term uint64, work func(ctx context.Context, term uint64)) {
	if term == l.term {
		return
	}
	l.end()
	if l.term = term; term != 0 {
		ctx, l.cancel = context.WithCancel(ctx)
		l.running.Go(func() { work(ctx, term) })
	}
}

func (l *leading) end() {
	if l.cancel != nil {
		l.cancel()
	}
	l.running.Wait()
}

// inherit finds out since when no earlier leader can have confirmed a heartbeat. Without an answer the start of the leadership counts.
func (s *Server) inherit(ctx context.Context, term uint64) {
	at, err := s.cfg.Raft.Inherited(ctx, term, s.cfg.Silence)
	if err != nil {
		if ctx.Err() == nil {
			s.cfg.Logger.Debug("not known since when no earlier leader confirmed anything", "term", term, "error", err)
		}
		return
	}
	s.cfg.Leases.at(term, func(keeper *liveness.Keeper, _ time.Duration) { keeper.Inherit(at) })
}

// changeView proposes the change of view that is due under the leadership of a term, if any, and waits for its outcome. A change that is
// lost is decided anew. The error says that one may still be on its way, and that nobody may be confirmed: an instance that it removes for
// its silence may have spoken since, and others take its leases over as if it had acknowledged nothing after that.
func (s *Server) changeView(ctx context.Context, term uint64) error {
	l := s.cfg.Leases
	bounded, cancel := context.WithTimeout(ctx, s.cfg.Limits.RequestTimeout)
	defer cancel()
	select {
	case l.changing <- struct{}{}:
	case <-bounded.Done():
		return bounded.Err()
	}
	view, err := s.cfg.Node.Current()
	if err != nil {
		<-l.changing
		return err
	}
	cluster := view.Leases.Cluster()
	view.Release()
	change := l.due(term, cluster)
	if change == nil {
		<-l.changing
		return nil
	}
	ended := make(chan error, 1)
	s.cfg.Packer.Submit(propose.Write{
		Command: &journalv1.Command{Command: &journalv1.Command_ViewChange{ViewChange: change}},
		// Only in the term it was decided in: under another leader in between an instance that is to go may have been confirmed.
		Term: term,
		Done: func(outcome propose.Outcome) {
			if outcome.Err != nil {
				s.cfg.Logger.Warn("the view of the lease-service was not changed", "epoch", cluster.GetEpoch(), "error", outcome.Err)
			}
			ended <- l.ended(term, change, outcome)
			<-l.changing
		},
	})
	select {
	case err := <-ended:
		return err
	case <-bounded.Done():
		return bounded.Err()
	}
}

// errNotLeader tells a service that it must ask another node.
func (s *Server) errNotLeader() error {
	return status.Errorf(codes.FailedPrecondition, "member %x does not lead", s.cfg.MemberID)
}

func (s *Server) leads() bool { return s.ledTerm() != 0 }

// ledTerm is the term in which this node leads, or 0 if it does not.
func (s *Server) ledTerm() uint64 {
	if status := s.cfg.Raft.Status(); status.Leader == s.cfg.MemberID {
		return status.Term
	}
	return 0
}

// LeaseHeartbeat confirms an instance: only after a read-index round that began after the heartbeat arrived, and only if this node
// led all the time, so that what it heard counts for whoever decides about the instance next.
func (s *Server) LeaseHeartbeat(
	ctx context.Context, request *consensusv1.LeaseHeartbeatRequest,
) (*consensusv1.LeaseHeartbeatResponse, error) {
	instance := request.GetInstance()
	if !lease.Named(instance) {
		return nil, lease.ErrInstances
	}
	term := s.ledTerm()
	if term == 0 {
		return nil, s.errNotLeader()
	}
	s.cfg.Leases.at(term, func(keeper *liveness.Keeper, now time.Duration) {
		keeper.Heartbeat(now, instance, request.GetLeave())
	})
	// A confirmation that takes longer than the right it gives is of no use.
	bounded, cancel := context.WithTimeout(ctx, liveness.Removal)
	defer cancel()
	if err := s.changeView(bounded, term); err != nil {
		return nil, s.mapped(ctx, "LeaseHeartbeat", err)
	}
	view, err := s.cfg.Node.Linearize(bounded)
	if err != nil {
		return nil, s.mapped(ctx, "LeaseHeartbeat", err)
	}
	defer view.Release()
	if s.ledTerm() != term {
		return nil, s.errNotLeader()
	}
	s.cfg.Leases.observe(view.Leases, true)
	return &consensusv1.LeaseHeartbeatResponse{
		Sequence: view.Leases.Sequence(), View: view.Leases.Cluster(), RemovalMs: uint32(liveness.Removal.Milliseconds()),
	}, nil
}

// ExpireLeases proposes revokes that an owner decided on, in as many entries as their keys need: what is applied at once holds up all writes.
func (s *Server) ExpireLeases(ctx context.Context, request *consensusv1.ExpireLeasesRequest) (*consensusv1.ExpireLeasesResponse, error) {
	view, err := s.cfg.Node.Current()
	if err != nil {
		return nil, s.mapped(ctx, "ExpireLeases", err)
	}
	pieces := expiries(request.GetIds(), view.Leases.KeysUpTo)
	view.Release()
	response := &consensusv1.ExpireLeasesResponse{}
	for _, ids := range pieces {
		// An error leaves the outcome of those before open too: the owner proposes all of them again.
		answer, err := s.expireLeases(ctx, request, ids)
		if err != nil {
			return nil, err
		}
		response.Sequence, response.Outcomes = answer.GetSequence(), append(response.GetOutcomes(), answer.GetOutcomes()...)
	}
	return response, nil
}

// expiredKeysMax bounds the keys that one entry deletes with their leases, unless a single lease has more. A lease without keys counts as one.
const expiredKeysMax = 1024

// expiries cuts leases into the pieces that go into one entry each. keys counts those of a lease up to a most.
func expiries(ids []int64, keys func(id int64, most int) int) (pieces [][]int64) {
	begin, sum := 0, 0
	for i, id := range ids {
		n := max(keys(id, expiredKeysMax), 1)
		if sum+n > expiredKeysMax && i > begin {
			pieces = append(pieces, ids[begin:i])
			begin, sum = i, 0
		}
		sum += n
	}
	return append(pieces, ids[begin:])
}

func (s *Server) expireLeases(
	ctx context.Context, request *consensusv1.ExpireLeasesRequest, ids []int64,
) (*consensusv1.ExpireLeasesResponse, error) {
	command := &journalv1.Command{Command: &journalv1.Command_LeaseExpire{LeaseExpire: &journalv1.LeaseExpire{
		Ids: ids, Epoch: request.GetEpoch(), Name: request.GetName(), Incarnation: request.GetIncarnation(),
		DecidedSequence: request.GetDecidedSequence(),
	}}}
	span := s.startOwnerSpan(ctx, "holdfast.consensus/expire", len(ids))
	if span != nil {
		command.SpanContext = encodeSpan(span)
	}
	outcome, err := s.proposeForOwner(ctx, command)
	if span != nil {
		outcome.Err = err
		endSpan(span, outcome)
	}
	if err != nil {
		return nil, err
	}
	response, ok := outcome.Response.(*consensusv1.ExpireLeasesResponse)
	if !ok {
		return nil, status.Error(codes.Internal, "apply gave no outcome of the expiry")
	}
	return response, nil
}

// CheckpointLeases records or clears the remaining TTL of leases.
func (s *Server) CheckpointLeases(
	ctx context.Context, request *consensusv1.CheckpointLeasesRequest,
) (*consensusv1.CheckpointLeasesResponse, error) {
	outcome, err := s.proposeForOwner(ctx, &journalv1.Command{Command: &journalv1.Command_LeaseCheckpoint{
		LeaseCheckpoint: &journalv1.LeaseCheckpoints{
			Checkpoints: request.GetCheckpoints(), Epoch: request.GetEpoch(), Name: request.GetName(), Incarnation: request.GetIncarnation(),
			DecidedSequence: request.GetDecidedSequence(),
		},
	}})
	if err != nil {
		return nil, err
	}
	response, ok := outcome.Response.(*consensusv1.CheckpointLeasesResponse)
	if !ok {
		return nil, status.Error(codes.Internal, "apply gave no outcome of the checkpoint")
	}
	s.cfg.Leases.observeCurrent(s.cfg.Node, true)
	return response, nil
}

func (s *Server) proposeForOwner(ctx context.Context, command *journalv1.Command) (propose.Outcome, error) {
	if !s.leads() {
		return propose.Outcome{}, s.errNotLeader()
	}
	outcome, err := s.propose(ctx, propose.Write{Command: command})
	switch {
	case err == nil:
		return outcome, nil
	case outcome.NotProposed && !s.leads(), errors.Is(err, propose.ErrLost):
		return outcome, s.errNotLeader()
	}
	return outcome, s.mapped(ctx, "lease", err)
}

// ReadLeases says which leases exist, at a read index taken after the call arrived.
func (s *Server) ReadLeases(ctx context.Context, request *consensusv1.ReadLeasesRequest) (*consensusv1.ReadLeasesResponse, error) {
	bounded, cancel := context.WithTimeout(ctx, s.cfg.Limits.RequestTimeout)
	defer cancel()
	view, err := s.cfg.Node.Linearize(bounded)
	if err != nil {
		return nil, s.mapped(ctx, "ReadLeases", err)
	}
	defer view.Release()
	response := &consensusv1.ReadLeasesResponse{Sequence: view.Leases.Sequence(), TtlS: make([]int64, len(request.GetIds()))}
	for i, id := range request.GetIds() {
		if lease, ok := view.Leases.Get(id); ok {
			response.TtlS[i] = lease.TTLS
		}
	}
	return response, nil
}

// leasePageMax bounds one page of the lease table.
const leasePageMax = 10_000

// LeaseTable reads the lease table in pages.
func (s *Server) LeaseTable(ctx context.Context, request *consensusv1.LeaseTableRequest) (*consensusv1.LeaseTableResponse, error) {
	if request.GetLeaderOnly() && !s.leads() {
		return nil, s.errNotLeader()
	}
	view, err := s.cfg.Node.AtLeaseSequence(ctx, request.GetMinSequence())
	if err != nil {
		return nil, s.mapped(ctx, "LeaseTable", err)
	}
	defer view.Release()
	limit := min(int(request.GetLimit()), leasePageMax)
	if limit <= 0 {
		limit = leasePageMax
	}
	s.cfg.Leases.observe(view.Leases, s.cfg.Raft.Status().Leader != 0)
	return s.cfg.Leases.page(view.Leases, request.GetAfterId(), limit), nil
}

// SetMember records a member's name and client URLs.
func (s *Server) SetMember(ctx context.Context, member *consensusv1.Member) (*consensusv1.SetMemberResponse, error) {
	if !s.leads() {
		return nil, s.errNotLeader()
	}
	command := &journalv1.Command{Command: &journalv1.Command_MemberAttributes{MemberAttributes: &journalv1.MemberAttributes{
		Id: member.GetId(), Name: member.GetName(), ClientUrls: member.GetClientUrls(),
	}}}
	outcome, err := s.propose(ctx, propose.Write{Command: command})
	switch {
	case err == nil:
	case outcome.NotProposed && !s.leads(), errors.Is(err, propose.ErrLost):
		return nil, s.errNotLeader()
	default:
		return nil, s.mapped(ctx, "SetMember", err)
	}
	return &consensusv1.SetMemberResponse{}, nil
}
