package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
)

// How long the members of the cluster to join are asked, one of them at a time, and the pause before all are asked again.
const (
	joinPatience  = 10 * time.Second
	joinOne       = 2 * time.Second
	joinPause     = 200 * time.Millisecond
	addFirstUsage = "etcdctl member add %s --peer-urls=%s"
)

// joining is what a running cluster says of itself.
type joining struct {
	clusterID uint64
	members   []member.Member
	// leads tells that the leader said so.
	leads bool
	// self is this member's id; 0 in a data directory that knows it.
	self uint64
}

func (c *Config) existing() bool { return c.InitialState.String() == "existing" }

// Join asks the cluster of --initial-cluster who its members are, if this member is to join it (--initial-cluster-state existing) and has not
// heard from it yet. That may take 10 s, for a member that answers, or for a leader that knows of this one. A first member of a new cluster
// that has no data asks too, for 2 s at most, whether it has run before. Call Join before Open, and before the peer address is bound: members
// that start at the same time are refused there, and do not wait for each other.
// A member that has heard from its cluster before goes by what it knows; see recall.
// Errors are one line each, of kind Config or, if this member was removed, Removed.
func Join(ctx context.Context, cfg *Config, logger *slog.Logger) error {
	if err := cfg.checkDataDir(); err != nil {
		return err
	}
	fresh := !cfg.ranBefore()
	if !fresh && (!cfg.existing() || !cfg.unheard()) {
		cfg.recall(ctx, logger)
		return cfg.refuseNeedlessForce(ctx)
	}
	cluster, err := cfg.cluster()
	if err != nil {
		return err
	}
	if !cfg.existing() {
		return refuseSecondStart(ctx, cfg, cluster.PeerURLs(cfg.Name), logger)
	}
	bounded, cancel := context.WithTimeout(ctx, joinPatience)
	defer cancel()
	if cfg.joining, err = joinWithin(bounded, cfg, cluster, fresh); err == nil {
		// Under these URLs it was added; the flag for them need not be set. One that has a log may name only others here.
		added := cluster.Strings(cfg.Name)
		if self := findByURLs(ctx, cfg.joining.members, added); self != nil { // in the member list's spelling
			added = self.PeerURLs
		}
		if len(added) > 0 {
			return cfg.AdvertisePeerURLs.Set(strings.Join(added, ","))
		}
		return nil
	}
	if !fresh && ctx.Err() == nil {
		// The others find this member by their list, and then it hears from them.
		logger.Warn("the cluster to join does not answer yet", "error", err)
		return nil
	}
	return err
}

// refuseSecondStart refuses to begin without data as a first member that has run before, as etcd does: its votes and what it acknowledged are
// lost, and it must not vote again under the same id. A member records its client URLs once it runs. Nor does one begin that was removed: a
// supervisor starts it again before it is added anew. Where nobody answers the cluster is taken for new.
func refuseSecondStart(ctx context.Context, cfg *Config, others []string, logger *slog.Logger) error {
	first, err := cfg.firstMembers()
	if err != nil {
		return err
	}
	self, err := cfg.self(first)
	if err != nil {
		return err
	}
	var foreign uint64
	for _, topology := range askAll(ctx, others) {
		if len(topology.GetMembers()) > 0 && topology.GetClusterId() != member.ClusterID(first) {
			foreign = topology.GetClusterId()
		}
		listed := findByURLs(ctx, membersOf(topology), self.PeerURLs)
		i := slices.IndexFunc(topology.GetMembers(), func(m *consensusv1.Member) bool { return m.GetId() == self.ID })
		switch {
		case i >= 0 && len(topology.GetMembers()[i].GetClientUrls()) > 0:
			return errRanBefore(self.ID, cfg.Name)
		case i < 0 && listed != nil && !listed.Started() && topology.GetLeader() != 0:
			return failure.New(failure.Config, fmt.Sprintf(
				"member %x (%s) was added to the running cluster %x: start it with --initial-cluster-state existing",
				listed.ID, cfg.Name, topology.GetClusterId()))
		case i < 0 && topology.GetClusterId() == member.ClusterID(first) && topology.GetMembersVersion() > uint64(len(first)): // each of the first counts one
			return failure.New(failure.Config, fmt.Sprintf("member %x (%s) was removed: add it again, with \""+addFirstUsage+
				"\", and start it with --initial-cluster-state existing", self.ID, cfg.Name, cfg.Name, strings.Join(self.PeerURLs, ",")))
		}
	}
	if foreign != 0 {
		logger.Warn(fmt.Sprintf("starting a new cluster, but a member of --initial-cluster already belongs to cluster %x; to join that one, "+
			"run \""+addFirstUsage+"\" and start with an empty --data-dir and --initial-cluster-state existing",
			foreign, cfg.Name, strings.Join(self.PeerURLs, ",")))
	}
	return nil
}

// findByURLs returns the member with these peer URLs, or nil. It resolves host names only if no
// member has the same text.
func findByURLs(ctx context.Context, members []member.Member, urls []string) *member.Member {
	i := slices.IndexFunc(members, func(m member.Member) bool { return sameURLs(m.PeerURLs, urls) })
	if i < 0 {
		i = slices.IndexFunc(members, func(m member.Member) bool { return config.SameURLs(ctx, m.PeerURLs, urls) })
	}
	if i < 0 {
		return nil
	}
	return &members[i]
}

func errRanBefore(id uint64, name string) error {
	return failure.New(failure.Config, fmt.Sprintf("member %x (%s) has run before, and its data is not in --data-dir: put it back, or remove the "+
		"member with \"etcdctl member remove %x\", add it again, and start it with --initial-cluster-state existing", id, name, id))
}

// unheard tells whether the database holds nothing yet. What cannot be read is for Open to say.
func (c *Config) unheard() bool {
	meta, err := store.ReadMeta(c.databasePath())
	return errors.Is(err, fs.ErrNotExist) || err == nil && meta.Index == 0
}

// joinWithin asks until a member's answer names this one. The leader's word is final; another member may not have heard yet that this one
// was added.
func joinWithin(ctx context.Context, cfg *Config, cluster config.Cluster, fresh bool) (*joining, error) {
	var last error
	for {
		topology, err := askCluster(ctx, cluster.PeerURLs(cfg.Name))
		if err == nil {
			j := &joining{
				clusterID: topology.GetClusterId(), members: membersOf(topology), leads: topology.GetLeader() == topology.GetMemberId(),
			}
			if fresh {
				j.self, err = j.find(ctx, cfg.Name, cluster)
			}
			if err == nil || j.leads {
				return j, err
			}
		}
		if ctx.Err() == nil || last == nil { // what only ran out of time says less
			last = err
		}
		select {
		case <-time.After(joinPause):
		case <-ctx.Done():
			return nil, last
		}
	}
}

func membersOf(topology *consensusv1.Topology) []member.Member {
	members := make([]member.Member, 0, len(topology.GetMembers()))
	for _, m := range topology.GetMembers() {
		members = append(members, member.Member{
			ID: m.GetId(), Name: m.GetName(), ClientURLs: m.GetClientUrls(), PeerURLs: m.GetPeerUrls(), Learner: m.GetLearner(),
		})
	}
	return members
}

// askCluster asks each member for the topology. Of the answers the leader's counts, else one of the highest term.
func askCluster(ctx context.Context, peerURLs []string) (*consensusv1.Topology, error) {
	if len(peerURLs) == 0 {
		return nil, failure.New(failure.Config,
			"--initial-cluster-state existing needs the other members in --initial-cluster: write name=http://host:port for each of them")
	}
	var best *consensusv1.Topology
	var reason error
	for _, url := range peerURLs {
		topology, err := askMember(ctx, url)
		switch {
		case err != nil:
			reason = err
		case len(topology.GetMembers()) == 0: // it has not begun itself
		case topology.GetLeader() == topology.GetMemberId():
			return topology, nil
		case best == nil || topology.GetTerm() > best.GetTerm():
			best = topology
		}
	}
	if best == nil {
		return nil, failure.Wrap(failure.Config, fmt.Sprintf(
			"no member of the cluster to join answers at %s: start it, or mend --initial-cluster", strings.Join(peerURLs, ",")), reason)
	}
	return best, nil
}

func askMember(ctx context.Context, peerURL string) (topology *consensusv1.Topology, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinOne)
	defer cancel()
	err = ask([]string{peerURL}, func(client consensusv1.ConsensusClient) error {
		stream, err := client.Join(ctx)
		if err != nil {
			return err
		}
		if err := stream.Send(&consensusv1.Announcement{}); err != nil {
			return err
		}
		topology, err = stream.Recv()
		return err
	})
	return topology, err
}

// find makes etcd's checks: the flags name as many members as the cluster has, under the same peer URLs. It gives this member's id.
func (j *joining) find(ctx context.Context, name string, cluster config.Cluster) (uint64, error) {
	own := cluster.Strings(name)
	self := findByURLs(ctx, j.members, own)
	matched := map[uint64]bool{}
	for other := range cluster {
		if m := findByURLs(ctx, j.members, cluster.Strings(other)); m != nil {
			matched[m.ID] = true
		}
	}
	switch {
	case self == nil:
		return 0, failure.New(failure.Config, fmt.Sprintf("the cluster has no member with the peer URLs %s: add it first, with \""+addFirstUsage+"\"",
			strings.Join(own, ","), name, strings.Join(own, ",")))
	case self.Started():
		return 0, errRanBefore(self.ID, self.Name)
	case len(matched) != len(j.members) || len(cluster) != len(j.members):
		return 0, failure.New(failure.Config, fmt.Sprintf("--initial-cluster is not what the cluster consists of: set it to %s", j.flag(name, self.ID)))
	}
	return self.ID, nil
}

// flag is the --initial-cluster that fits, as etcdctl prints it.
func (j *joining) flag(name string, self uint64) string {
	names := map[uint64]string{self: name}
	var entries []string
	for _, m := range slices.SortedFunc(slices.Values(j.members), func(a, b member.Member) int { return cmp.Compare(a.ID, b.ID) }) {
		called := cmp.Or(names[m.ID], m.Name, fmt.Sprintf("%x", m.ID))
		for _, url := range m.PeerURLs {
			entries = append(entries, called+"="+url)
		}
	}
	return strings.Join(entries, ",")
}

// joinedIdentity is who a member that joins becomes.
func (c *Config) joinedIdentity() (clusterID, memberID uint64, err error) {
	if c.joining == nil || c.joining.self == 0 {
		return 0, 0, failure.New(failure.Config, "--initial-cluster-state existing with an empty --data-dir: the cluster to join was not asked")
	}
	return c.joining.clusterID, c.joining.self, nil
}

// beginJoined readies a member that has joined and applied nothing: it knows the members that its cluster told it, and is told by them if
// it was removed meanwhile.
func (d *disk) beginJoined(cfg *Config) error {
	if cfg.joining == nil {
		return nil
	}
	id := d.state.Metadata
	switch {
	case cfg.joining.clusterID != id.ClusterID:
		return failure.New(failure.Config, fmt.Sprintf(
			"data directory %s belongs to cluster %016x, and --initial-cluster to cluster %016x: choose another --data-dir, or mend --initial-cluster",
			cfg.DataDir, id.ClusterID, cfg.joining.clusterID))
	case cfg.joining.leads && !slices.ContainsFunc(cfg.joining.members, func(m member.Member) bool { return m.ID == id.NodeID }):
		return errRemoved(id.NodeID, cfg.DataDir)
	}
	d.first = cfg.joining.members
	return nil
}
