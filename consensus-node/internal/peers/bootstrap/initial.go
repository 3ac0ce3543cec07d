package bootstrap

import (
	"context"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/config"
)

// checkDiscovery validates the discovery flags against --initial-cluster, which must not have been
// filled in yet.
func (f *Flags) checkDiscovery() error {
	if f.Discovery.Enabled() && f.Cluster == DefaultCluster { // etcd's sample value
		f.Cluster = ""
	}
	if f.Auto.Enabled && f.Discovery.Enabled() && f.Discovery.Domain == "" {
		return refuse("--auto-membership cannot use a discovery service, which only starts new clusters: use --initial-cluster or --discovery-srv")
	}
	listed := f.Cluster != ""
	if f.Discovery.V2URL != "" && !listed && !f.Discovery.Enabled() &&
		!f.Dir.HasLog() && !vfs.Exists(f.Dir.DatabasePath()) {
		return refuse("--discovery is refused: there is no v2 discovery, and this member would start a cluster of its own; " +
			"use --discovery-endpoints, --discovery-srv or --initial-cluster")
	}
	return f.Discovery.Check(listed)
}

// findCluster replaces Cluster, which lists only this member so far, with the members that DNS or the
// discovery service names.
func (d discovery) findCluster(ctx context.Context) (err error) {
	switch {
	case d.Discovery.Domain != "":
		d.Cluster, err = d.Discovery.FromDNS(ctx, d.Name, d.PeerURLs.Strings(), d.log)
	case d.Existing:
		return refuse("a discovery service only starts new clusters: with --initial-cluster-state existing, use --initial-cluster or --discovery-srv")
	default:
		d.Cluster, err = d.register(ctx)
	}
	if err != nil {
		return err
	}
	d.log.Info("discovered the initial cluster", "initial_cluster", d.Cluster)
	cluster, err := config.ParseCluster(d.Cluster)
	if err != nil {
		return err
	}
	return d.checkListed(ctx, cluster)
}

func (d discovery) register(ctx context.Context) (string, error) {
	alone, err := d.Member()
	if err != nil {
		return "", err
	}
	self, err := alone.Self()
	if err != nil {
		return "", err
	}
	return d.Discovery.FromService(ctx, self.ID, d.Cluster, d.log)
}
