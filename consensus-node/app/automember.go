package app

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/membership"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers/bootstrap"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/lifecycle"
	"github.com/holdfastdb/holdfast/services/telemetry"
)

// RejoinAfter reports whether a run that ended with err should be followed by another in the same process,
// because --auto-membership replaces the member. It prepares c, which must be new, for that run.
func (c *Config) RejoinAfter(err error) bool { return errors.As(err, &c.auto.Unusable) }

// waitWith returns the settings of --auto-membership with all that a waiting process serves.
func (c *Config) waitWith(deps Dependencies) bootstrap.Auto {
	auto := c.auto
	auto.ListenURLs, auto.MetricsURLs, auto.Audit = c.ListenPeerURLs, c.ListenMetricsURLs, deps.Audit
	if registry, ok := deps.Metrics.(*prometheus.Registry); ok {
		auto.Metrics = telemetry.MetricsHandler(registry)
	}
	return auto
}

// listed returns --initial-cluster, which Finish has checked.
func (c *Config) listed() config.Cluster {
	cluster, _ := config.ParseCluster(c.InitialCluster)
	return cluster
}

// flagURLs returns --initial-advertise-peer-urls as given, or nil for the default.
func (c *Config) flagURLs() []string {
	urls := c.AdvertisePeerURLs.Strings()
	if c.discovered.PeerURLs != nil { // they have replaced the flag
		urls = c.discovered.FlagURLs
	}
	if slices.Equal(urls, []string{bootstrap.DefaultPeerURL}) {
		return nil
	}
	return urls
}

func (n *Node) buildAutoMembership() {
	c := n.cfg
	n.reconciler = &peers.MembershipReconciler{
		Tracker: n.tracker, Token: c.InitialToken, Listed: c.listed(), FlagURLs: c.flagURLs(), Replica: c.auto.Replica,
		RunID: automember.DirID(rand.Uint64()), Founders: c.discovered.JoinState.Founders, Readable: n.machine.Readable,
		RunningHash: &n.machine.RunningHash, RecordRole: n.recordRole,
	}
	n.admission = &membership.Auto{
		Manager: n.server.Manager, Enabled: c.auto.Enabled, Token: c.InitialToken, Names: slices.Sorted(maps.Keys(c.listed())),
		Election: c.election(), Client: n.client, Describe: n.reconciler.Describe, OverQuota: n.overQuota,
	}
	n.server.Manager.Inspect = n.client.Inspect
	n.admission.ListedURLs = map[string][]string{}
	for _, name := range n.admission.Names {
		n.admission.ListedURLs[name] = n.reconciler.Listed.Strings(name)
	}
	n.reconciler.Reconcile = n.admission.Serve
}

// overQuota returns the value of InspectResponse.OverQuota. While writes are refused anyway, a promotion makes nothing
// worse, and restores the cluster's redundancy.
func (n *Node) overQuota() bool {
	return n.isLearner() && n.space.Full() && !n.machine.Alarms().Has(pb.AlarmType_NOSPACE)
}

func (n *Node) recordRole(learner bool) error {
	if err := n.dir.CheckPins(); err != nil {
		return err
	}
	return n.dir.RecordRole(learner)
}

func (n *Node) autoMembershipParts() []lifecycle.Part {
	if !n.cfg.auto.Enabled {
		return nil
	}
	return []lifecycle.Part{{Name: "own membership", Run: n.reconciler.Run}, {Name: "admission", Run: n.admission.Run}}
}

// trackMembers runs the Tracker. A working member that is removed exits, and rejoins only if it is started again.
func (n *Node) trackMembers(ctx context.Context) error {
	err := n.tracker.Run(ctx)
	if failure.Is(err, failure.Removed) && !n.views.Members().IsRemoved(n.memberID) { // a peer has said so
		err = cmp.Or(n.reconciler.ExplainRemoval(ctx), err)
	}
	if n.reconciler.Settled() && n.disk.Store.Damage() == nil {
		return err
	}
	return n.markUnusable(err)
}

// markUnusable marks err for RejoinAfter if it says that the member is removed or damaged, and there are others to ask.
func (n *Node) markUnusable(err error) error {
	c := n.cfg
	if !c.auto.Enabled || c.ForceNewCluster || !failure.Is(err, failure.Removed) && !datadir.Damaged(err) {
		return err
	}
	if replaced := n.dir.CheckPins(); replaced != nil { // err is not about the data that is there now
		return replaced
	}
	others := slices.Concat(c.initialPeerURLs(), peers.PeerURLs(n.views.Members().Members(), n.memberID))
	if len(others) == 0 {
		return err
	}
	unusable := &bootstrap.UnusableError{Cause: err, Pins: n.dir.Pins, Others: others}
	if n.reconciler != nil {
		unusable.Generation = n.reconciler.Generation()
		unusable.Cause = errors.Join(n.disk.Store.Damage(), err)
	}
	return unusable
}

// joining returns an error until the member has applied the entry that added it, and so has the cluster's data. With
// --auto-membership it must vote too, unless it stays a learner: a rolling restart takes a ready member for part of the quorum.
func (n *Node) joining() error {
	list := n.views.Members()
	switch self, listed := list.Get(n.memberID); {
	case !listed && !list.IsRemoved(n.memberID):
		return errors.New("joining the cluster: this member does not have the data yet")
	case self.Learner && n.cfg.auto.Enabled && !n.reconciler.StaysLearner():
		return errors.New("joining the cluster: this member is not a voter yet")
	}
	return nil
}
