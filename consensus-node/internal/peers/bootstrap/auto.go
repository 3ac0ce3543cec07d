package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/audit"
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
	// Pins identify the data that is unusable.
	Pins *vfs.Pins
}

func (e *UnusableError) Error() string { return e.Cause.Error() }
func (e *UnusableError) Unwrap() error { return e.Cause }

// automatic calls enterAndRestart, and starts over if the data directory is replaced meanwhile.
func (d discovery) automatic(ctx context.Context) (Result, error) {
	result, err := d.enterAndRestart(ctx)
	if !errors.Is(err, vfs.ErrReplaced) {
		return result, err
	}
	d.log.Warn("the data directory has changed: starting again from what is there now", "cause", err)
	d.Auto.Unusable = nil
	return Discover(ctx, d.Flags, d.client, d.log)
}

// enterAndRestart gives the directory a Raft log if it has no usable one, and then continues as a restart.
func (d discovery) enterAndRestart(ctx context.Context) (Result, error) {
	var entered Result
	if stamp := d.Dir.Stamp(); d.Auto.Unusable != nil || stamp.Empty() {
		var err error
		if entered, err = d.enter(ctx, stamp); err != nil {
			return Result{}, err
		}
	}
	pins := d.Dir.Pin()
	state, err := d.Dir.ReadJoinState()
	if err == nil && state.DirID != 0 && !state.Used {
		state.Used = true
		err = d.Dir.WriteJoinState(state)
	}
	if err != nil {
		return Result{}, err
	}
	if state.Joined {
		d.Existing = true
	}
	result, err := d.restart(ctx)
	result.JoinState, result.Others = state, append(result.Others, entered.Others...)
	if entered.Joined != nil {
		result.Joined, result.PeerURLs = entered.Joined, entered.PeerURLs
	}
	return result, cmp.Or(pins.Check(), err)
}

// entrant is a process without usable data that waits to bootstrap or join a cluster under
// --auto-membership.
type entrant struct {
	discovery
	waiter   *waiter
	state    *joinStateFile
	flagged  datadir.Member
	urls     []string       // to inspect
	unusable *UnusableError // nil once the directory is empty
	core     *automember.Newcomer
	result   Result // what the cluster has said about itself
	// ranAsLearner is set while the unusable data is that of an operator's learner, and no leader has said otherwise.
	ranAsLearner bool
}

// enter waits until this process may bootstrap or has been admitted, and creates its Raft log.
func (d discovery) enter(ctx context.Context, stamp datadir.Stamp) (_ Result, err error) {
	e := &entrant{discovery: d, unusable: d.Auto.Unusable}
	if e.flagged, err = d.Member(); err != nil {
		return Result{}, err
	}
	e.urls = peers.PeerURLs(e.flagged.Initial, 0)
	if e.unusable != nil {
		if err := e.unusable.Pins.Check(); err != nil {
			return Result{}, err
		}
		stored := d.readStored()
		state, _ := d.Dir.ReadJoinState()            // takeDirID reports an error
		former, _ := member.ReadFormer(d.storedRows) // the database may be damaged
		e.ranAsLearner = !d.Auto.Replica && automember.WasOperatorsLearner(d.Name, slices.Concat(stored.members, former), state.Learner)
		e.urls = append(e.urls, e.unusable.Others...)
		// Its data may be the only real data, so the others must not start empty, nor release it if they have.
		e.client.PeerURLs = d.PeerURLs.Strings()
		e.unusable.Generation = cmp.Or(e.unusable.Generation, stored.generation)
		next := "it sets the data aside and rejoins without manual repair once the others are a healthy quorum"
		if e.ranAsLearner {
			next = "it is a learner's data, so the member rejoins by itself only if the leader reports that it was promoted"
		}
		d.log.Warn("this member cannot use its data: "+next, "cause", e.unusable)
	}
	var stop func()
	if e.waiter, stop, err = d.listen(ctx); err != nil {
		return Result{}, err
	}
	defer stop()
	e.state = &joinStateFile{dir: d.Dir, stamp: stamp, own: d.PeerURLs.Strings(), waiter: e.waiter, log: d.log}
	e.waiter.remember.Store(new(e.state.remember))
	d.log.Info("looking for a cluster to join or to bootstrap", "initial_cluster", d.Cluster)
	if err = e.takeDirID(0); err == nil {
		err = e.waiter.await(ctx, peers.Waiting{Log: d.log, Message: "waiting to join a cluster", Starting: e.unusable == nil}, e.round)
	}
	return e.result, err
}

// round inspects the others and makes one step. wait is empty once the log is created.
func (e *entrant) round(ctx context.Context) (wait string, err error) {
	reports := e.client.Inspect(ctx, slices.Concat(append(e.state.remembered(), e.urls)...))
	if e.core.Callers, err = e.state.forgetEmpty(reports); err != nil {
		return "", err
	}
	reports = reports.Preferring(e.urls)
	step := e.core.Decide(reports, e.waiter.quiet())
	var added *datadir.Joined
	// With old data and a leader, the leader removes an added member, which may be the one of that data.
	if step.OneCluster && (e.unusable == nil || step.Leader == nil) {
		added, wait = e.findAdded(ctx, reports)
	}
	switch err := e.state.checkDir(); {
	case err != nil, wait != "":
		return wait, err
	case added != nil:
		return "", e.takeAdded(added)
	case step.Founders != nil:
		return "", e.bootstrap(step.Founders)
	case step.Leader != nil:
		if wait, err := e.keepRole(ctx, step.Leader); wait != "" || err != nil {
			return wait, err
		}
		return e.ask(ctx, step.Leader)
	}
	return step.Wait, nil
}

// takeDirID begins an attempt to become a member, with a directory ID other than removed.
func (e *entrant) takeDirID(removed uint64) (err error) {
	e.core = &automember.Newcomer{Name: e.Name, Listed: e.flagged.Initial, JoinOnly: e.joinOnly(), JoinStatePath: e.Dir.JoinStatePath()}
	e.core.DirID, err = e.state.take(e.unusable != nil, e.Auto.Replica, removed, e.core.BootstrapClusterID())
	return err
}

func (e *entrant) joinOnly() string {
	switch aside := e.Dir.SetAsidePaths(); {
	case e.unusable != nil:
		return "it has data that it cannot use (" + e.unusable.Error() + ")"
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
		Goal: automember.Join, Token: e.Token, Name: e.Name, PeerUrls: slices.Sorted(slices.Values(e.PeerURLs.Strings())), Ticket: e.core.DirID,
		TakesAddedId: e.unusable == nil,
	}
	if e.unusable != nil {
		request.Goal, request.Generation = automember.Release, e.unusable.Generation
	}
	switch response := e.client.Reconcile(ctx, leader.GetLeaderUrls(), request); {
	case response.GetWait() != "":
		return response.GetWait(), nil
	case response.GetRemoved():
		return "an interrupted join was cleaned up, and begins again", e.takeDirID(e.core.DirID)
	case e.unusable != nil:
		return "the old data is set aside, and the join begins", e.setAside()
	}
	e.log.Info("joining the cluster as a learner", "cluster_id", fmt.Sprintf("%x", leader.GetClusterId()), "member_id", fmt.Sprintf("%x", e.core.DirID))
	e.result.Others = leader.GetLeaderUrls()
	return "", e.createJoined(&datadir.Joined{ClusterID: leader.GetClusterId(), Self: e.core.DirID}, false)
}

// takeAdded makes this process the member that an operator added.
func (e *entrant) takeAdded(joined *datadir.Joined) error {
	e.log.Info("joining the cluster as the member that an operator added",
		"cluster_id", fmt.Sprintf("%x", joined.ClusterID), "member_id", fmt.Sprintf("%x", joined.Self))
	self := peers.FindByID(joined.Members, joined.Self)
	e.result = Result{Joined: joined, PeerURLs: self.PeerURLs, Others: peers.PeerURLs(joined.Members, self.ID)}
	return e.createJoined(joined, self.Learner)
}

func (e *entrant) createJoined(joined *datadir.Joined, operatorsLearner bool) error {
	if err := e.state.finish(datadir.JoinState{DirID: joined.Self, Joined: true, Learner: operatorsLearner}); err != nil {
		return err
	}
	return e.Dir.Create(datadir.Member{Existing: true, Joined: joined})
}

func (e *entrant) setAside() error {
	if err := e.state.checkDir(); err != nil {
		return err
	}
	path, err := e.Dir.SetAside(host.Now())
	e.Auto.Audit.Automatic("SetDataAside", "", "", map[string]string{"name": e.Name, "path": path, "reason": e.unusable.Error()}, err)
	if err != nil {
		return err
	}
	e.log.Warn("this member's old data was moved aside: delete it when you no longer need it", "path", path)
	e.unusable = nil
	if err := e.state.restamp(); err != nil {
		return err
	}
	return e.takeDirID(0)
}

func (e *entrant) bootstrap(founders []uint64) error {
	e.log.Info("bootstrapping a new cluster: every listed member was empty", "initial_cluster", e.Cluster)
	err := e.state.finish(datadir.JoinState{DirID: e.core.DirID, Founders: founders})
	if err == nil {
		err = e.Dir.Create(e.flagged)
	}
	e.Auto.Audit.Automatic("Bootstrap", "", "", map[string]string{"name": e.Name, "initial_cluster": e.Cluster}, err)
	return err
}
