package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Auto is the leader's side of --auto-membership, and implements the Membership service.
type Auto struct {
	peerv1.UnsafeMembershipServer
	Manager *Manager
	Enabled bool
	// Token, Names and ListedURLs are as in automember.Cluster.
	Token      string
	Names      []string
	ListedURLs map[string][]string
	Election   time.Duration
	Client     peers.Client
	// Describe returns this member's answer to Inspect.
	Describe func() *peerv1.InspectResponse
	// OverQuota returns the value of InspectResponse.OverQuota.
	OverQuota func() bool
	// Claimed receives InspectRequest.Claim.
	Claimed func(*peerv1.Claim)

	outages outages
}

// Inspect implements peerv1.MembershipServer.
func (a *Auto) Inspect(_ context.Context, request *peerv1.InspectRequest) (*peerv1.InspectResponse, error) {
	if claim := request.GetClaim(); claim != nil {
		a.Claimed(claim)
	}
	response := a.Describe()
	response.OverQuota = a.OverQuota()
	if state := a.Manager.backend.Node.State(); state != nil {
		response.OperatorsLearner = automember.RoleOf(request.GetName(), state.Members)
	}
	return response, nil
}

// Reconcile implements peerv1.MembershipServer.
func (a *Auto) Reconcile(ctx context.Context, request *peerv1.ReconcileRequest) (*peerv1.ReconcileResponse, error) {
	if urls := request.GetPeerUrls(); len(urls) > 0 {
		if _, err := checkPeerURLs(urls); err != nil {
			return nil, err
		}
	}
	return a.serve(ctx, request, !a.Manager.backend.Network.Guard().Proven(ctx)), nil
}

// Serve is Reconcile for this member's own requests.
func (a *Auto) Serve(ctx context.Context, request *peerv1.ReconcileRequest) *peerv1.ReconcileResponse {
	return a.serve(ctx, request, false)
}

// serve makes changes until the request's goal is reached or the caller has to wait.
func (a *Auto) serve(ctx context.Context, request *peerv1.ReconcileRequest, unproven bool) *peerv1.ReconcileResponse {
	if !a.Enabled {
		return &peerv1.ReconcileResponse{Wait: "the leader runs without --auto-membership: set it on every member"}
	}
	for {
		decision, err := a.step(ctx, request, unproven)
		unproven = false // a step may remove the member whose URLs have made the request acceptable
		switch {
		case errors.Is(err, errOutdated):
		case err != nil:
			return &peerv1.ReconcileResponse{Wait: status.Convert(err).Message()}
		case decision.Member == nil:
			return &peerv1.ReconcileResponse{Wait: decision.Wait, Removed: decision.Removed}
		}
	}
}

func (a *Auto) step(
	ctx context.Context, request *peerv1.ReconcileRequest, unproven bool,
) (decision automember.Decision, _ error) {
	o, err := a.observe(ctx)
	if err != nil {
		return decision, err
	}
	o.Unproven = unproven
	if refusal := o.Refusal(request); refusal != "" { // before the leader dials what the caller names
		err := status.Error(codes.PermissionDenied, refusal)
		a.audit(ctx, "MemberReconcile", map[string]string{"name": request.GetName()}, err)
		return decision, err
	}
	if err := a.inspect(ctx, o, request.GetPeerUrls()); err != nil {
		return decision, err
	}
	decision = o.Decide(request)
	return decision, a.execute(ctx, o, decision)
}

var errOutdated = errors.New("the member list or the leader has changed")

// execute carries out a decision, unless the observation is outdated. Unlike a client's change, it is not
// proposed again when Raft refuses it, because the change in its way may invalidate it.
func (a *Auto) execute(ctx context.Context, o *observation, d automember.Decision) error {
	m, b := a.Manager, a.Manager.backend
	switch {
	case len(d.Successors) > 0:
		return b.Raft.HandOverTo(ctx, d.Stays)
	case d.Barrier:
		return a.barrier(ctx, o)
	case d.Member == nil:
		return nil
	}
	if err := m.changing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer m.changing.Release(1)
	if b.Node.Members() != o.List || b.LedTerm() != o.term {
		return errOutdated
	}
	if d.Kind == member.Add {
		exempt := func(other member.Member) bool { return automember.Replica(other) || o.Stalled(other) }
		if err := m.limitLearners(o.List, &Change{d.Kind, d.Member}, exempt); err != nil {
			return err
		}
	}
	// The outcome is recorded even if the caller has gone.
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.Limits.RequestTimeout)
	defer cancel()
	outcome := b.Packer.Change(bounded, func(id uint64) (raftpb.ConfChangeI, error) {
		d.Member.Id = id
		return member.ConfChange(d.Kind, d.Member)
	})
	if !outcome.NotProposed {
		a.record(ctx, d, outcome.Err)
	}
	return outcome.Err
}

// barrier commits an entry that changes nothing, and checks that no member was added or removed before it.
func (a *Auto) barrier(ctx context.Context, o *observation) error {
	self, _ := o.List.Get(o.Leader)
	_, err := a.Manager.SetMember(ctx, &consensusv1.Member{Id: self.ID, Name: self.Name, ClientUrls: self.ClientURLs})
	if err == nil && a.Manager.backend.Node.Members().Changes() != o.List.Changes() {
		return errOutdated
	}
	return err
}

var auditMethods = map[member.Kind]string{
	member.Add: "MemberAdd", member.Promote: "MemberPromote", member.Remove: "MemberRemove", member.Update: "MemberUpdate",
}

func (a *Auto) record(ctx context.Context, d automember.Decision, err error) {
	b, id := a.Manager.backend, fmt.Sprintf("%x", d.Member.GetMemberId())
	a.audit(ctx, auditMethods[d.Kind], map[string]string{
		"ID": id, "name": d.Member.GetName(), "peer_urls": strings.Join(d.Member.GetPeerUrls(), ","), "reason": d.Why,
	}, err)
	if d.Kind == member.Promote {
		b.Observer.Promoted(status.Convert(err).Message())
	}
	log := b.Logger.With("change", d.Kind.String(), "member", id, "name", d.Member.GetName(), "reason", d.Why)
	if err != nil {
		log.Warn("an automatic change of the member list was not confirmed", "error", err)
		return
	}
	log.Info("member list changed automatically")
}

func (a *Auto) audit(ctx context.Context, method string, details map[string]string, err error) {
	var address, certificate string
	if caller, ok := peer.FromContext(ctx); ok {
		address, certificate = caller.Addr.String(), string(api.CommonName(caller.AuthInfo))
	}
	a.Manager.backend.Audit.Automatic(method, address, certificate, details, err)
}

// Run times the members' outages and, on the leader, cleans up interrupted changes, until ctx ends.
func (a *Auto) Run(ctx context.Context) error {
	b := a.Manager.backend
	for clock.Pause(ctx, a.Election) == nil {
		o := &observation{term: b.LedTerm(), List: b.Node.Members()}
		if o.Links = a.links(o.List); o.term == 0 {
			continue
		}
		if err := a.execute(ctx, o, o.CleanUp()); err != nil {
			b.Logger.Debug("an interrupted change of the member list is not cleaned up yet", "error", err)
		}
	}
	return nil
}
