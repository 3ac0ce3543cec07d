package app

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/membership"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers/bootstrap"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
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
	n.standing.Reconciler = n.reconciler
	n.admission = &membership.Auto{
		Manager: n.server.Manager, Enabled: c.auto.Enabled, Token: c.InitialToken, Names: slices.Sorted(maps.Keys(c.listed())),
		Election: c.election(), Client: n.client, Describe: n.reconciler.Describe, OverQuota: n.overQuota,
		Claimed: n.prober.Claimed,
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
