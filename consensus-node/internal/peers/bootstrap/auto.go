package bootstrap

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/audit"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/config"
)

// Auto holds the settings of --auto-membership.
type Auto struct {
	Enabled bool
	// Replica is --replica, which also works without Enabled.
	Replica bool
	// ListenURLs and MetricsURLs are served while the process waits. Metrics and Audit may be nil.
	ListenURLs, MetricsURLs *config.URLs
	Metrics                 http.Handler
	Audit                   *audit.Log
	// Unusable, if not nil, is the error that ended the previous run in this process.
	Unusable *UnusableError
}

// UnusableError means that the directory's member is removed or damaged, and should join again without its data.
type UnusableError struct {
	Cause error
	// Generation is as in peerv1.ReconcileRequest, and Others are peer URLs from the stored member list.
	Generation uint64
	Others     []string
}

func (e *UnusableError) Error() string { return e.Cause.Error() }
func (e *UnusableError) Unwrap() error { return e.Cause }

// automatic gives the directory a Raft log if it has no usable one, and then continues as a restart.
func (d discovery) automatic(ctx context.Context) (Result, error) {
	var leaderURLs []string
	if d.Auto.Unusable != nil || !d.Dir.HasLog() && !exists(d.Dir.DatabasePath()) {
		var err error
		if leaderURLs, err = d.enter(ctx); err != nil {
			return Result{}, err
		}
	}
	ticket, err := d.Dir.ReadTicket()
	if err == nil && ticket.Number != 0 && !ticket.Used {
		ticket.Used = true
		err = d.Dir.WriteTicket(ticket)
	}
	if err != nil {
		return Result{}, err
	}
	if ticket.Joined {
		d.Existing, d.joinedAs = true, ticket.Number
	}
	result, err := d.restart(ctx)
	result.Ticket, result.Others = ticket, append(result.Others, leaderURLs...)
	return result, err
}

// entrant is a process on its way into a cluster.
type entrant struct {
	discovery
	waiter   *waiter
	flagged  datadir.Member
	urls     []string       // to inspect
	unusable *UnusableError // nil once the directory is empty
	core     *automember.Newcomer
}

// enter waits until this process may bootstrap or has been admitted, and creates its Raft log. It returns the
// URLs of the leader that admitted it.
func (d discovery) enter(ctx context.Context) (leaderURLs []string, err error) {
	e := &entrant{discovery: d, unusable: d.Auto.Unusable}
	if e.flagged, err = d.Member(); err != nil {
		return nil, err
	}
	for _, m := range e.flagged.Initial {
		e.urls = append(e.urls, m.PeerURLs...)
	}
	if e.unusable != nil {
		e.urls = append(e.urls, e.unusable.Others...)
		d.log.Warn("this member cannot use its data: it sets the data aside and rejoins without manual repair "+
			"once the others are a healthy quorum", "cause", e.unusable)
	}
	var stop func()
	if e.waiter, stop, err = d.listen(ctx); err != nil {
		return nil, err
	}
	defer stop()
	d.log.Info("looking for a cluster to join or to bootstrap", "initial_cluster", d.Cluster)
	if err := e.takeTicket(0); err != nil {
		return nil, err
	}
	return e.run(ctx)
}

func (e *entrant) run(ctx context.Context) (leaderURLs []string, err error) {
	for waiting := (peers.Waiting{Log: e.log, Message: "waiting to join a cluster"}); ; {
		step := e.core.Decide(e.client.Inspect(ctx, e.urls), e.waiter.quiet())
		if step.Founders != nil {
			return nil, e.bootstrap(step.Founders)
		}
		if step.Leader != nil {
			if step.Wait, err = e.ask(ctx, step.Leader); err != nil || step.Wait == "" {
				return step.Leader.GetLeaderUrls(), err
			}
		}
		e.waiter.reason.Store(&step.Wait)
		if err := clock.Pause(ctx, waiting.Note(step.Wait)); err != nil {
			return nil, err
		}
	}
}

// takeTicket continues with the stored ticket, unless it is used, is for another role or is the removed one.
func (e *entrant) takeTicket(removed uint64) error {
	ticket, err := e.Dir.ReadTicket()
	if err == nil && (e.unusable != nil || ticket.Used || ticket.Number != automember.TicketFor(ticket.Number, e.Auto.Replica) || ticket.Number == removed) {
		ticket = datadir.Ticket{Number: automember.TicketFor(rand.Uint64(), e.Auto.Replica)}
		if e.unusable == nil { // old data stays as it is, and its ticket never becomes an ID
			err = e.Dir.WriteTicket(ticket)
		}
	}
	if err != nil {
		return err
	}
	e.core = &automember.Newcomer{Name: e.Name, Ticket: ticket.Number, Listed: e.flagged.Initial, JoinOnly: e.joinOnly()}
	e.waiter.self.Store(&peerv1.InspectResponse{Ticket: ticket.Number, Plan: e.core.Plan()})
	return nil
}

func (e *entrant) joinOnly() string {
	switch aside := e.Dir.SetAsidePaths(); {
	case e.unusable != nil:
		return "it has data"
	case len(aside) > 0:
		return "it has data in " + aside[0]
	case e.Auto.Replica:
		return "it is a replica"
	case e.Existing:
		return "--initial-cluster-state is existing"
	}
	return ""
}

// ask makes one request to the leader and acts on the response. wait is empty once the log is created.
func (e *entrant) ask(ctx context.Context, leader *automember.Report) (wait string, _ error) {
	request := &peerv1.ReconcileRequest{
		Goal: automember.Join, Token: e.Token, Name: e.Name, PeerUrls: slices.Sorted(slices.Values(e.PeerURLs.Strings())), Ticket: e.core.Ticket,
	}
	if e.unusable != nil {
		request.Goal, request.Generation = automember.Release, e.unusable.Generation
	}
	switch response := e.client.Reconcile(ctx, leader.GetLeaderUrls(), request); {
	case response.GetWait() != "":
		return response.GetWait(), nil
	case response.GetRemoved():
		return "an interrupted join was cleaned up, and begins again", e.takeTicket(e.core.Ticket)
	case e.unusable != nil:
		return "the old data is set aside, and the join begins", e.setAside()
	}
	e.log.Info("joining the cluster as a learner", "cluster_id", fmt.Sprintf("%x", leader.GetClusterId()), "member_id", fmt.Sprintf("%x", e.core.Ticket))
	if err := e.Dir.WriteTicket(datadir.Ticket{Number: e.core.Ticket, Joined: true}); err != nil {
		return "", err
	}
	return "", e.Dir.Create(datadir.Member{Existing: true, Joined: &datadir.Joined{ClusterID: leader.GetClusterId(), Self: e.core.Ticket}})
}

func (e *entrant) setAside() error {
	path, err := e.Dir.SetAside(time.Now())
	e.Auto.Audit.Automatic("SetDataAside", "", "", map[string]string{"name": e.Name, "path": path, "reason": e.unusable.Error()}, err)
	if err != nil {
		return err
	}
	e.log.Warn("this member's old data was moved aside: delete it when you no longer need it", "path", path)
	e.unusable = nil
	return e.takeTicket(0)
}

func (e *entrant) bootstrap(founders []uint64) error {
	e.log.Info("bootstrapping a new cluster: every listed member was empty", "initial_cluster", e.Cluster)
	e.waiter.self.Store(nil)
	err := e.Dir.WriteTicket(datadir.Ticket{Number: e.core.Ticket, Founders: founders})
	if err == nil {
		err = e.Dir.Create(e.flagged)
	}
	e.Auto.Audit.Automatic("Bootstrap", "", "", map[string]string{"name": e.Name, "initial_cluster": e.Cluster}, err)
	return err
}
