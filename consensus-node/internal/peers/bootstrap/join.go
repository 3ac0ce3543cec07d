package bootstrap

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const (
	joinTimeout = 10 * timing.T
	// retryInterval is the pause between rounds of queries.
	retryInterval = 200 * time.Millisecond
)

// CheckFounder returns an error if a peer's topology shows that the initial member id must not run
// without data. Like etcd, it refuses a member that has run before: that has forgotten its votes and
// acknowledgements, so it must not vote under the same ID. A member has run once its client URLs are
// recorded. A removed member, which a supervisor may restart before it is added again, is refused too.
func (f *Flags) CheckFounder(ctx context.Context, id uint64, initial []member.Member, topology *consensusv1.Topology) error {
	members, own := peers.MembersOf(topology), peers.FindByID(initial, id).PeerURLs
	listed, known := findByURLs(ctx, members, own), peers.FindByID(members, id)
	changed := topology.GetMembersVersion() > uint64(len(initial)) // each initial member counts as one change
	switch {
	case known.HasRun():
		return errRanBefore(id, f.Name)
	case known.ID == 0 && listed != nil && !listed.Started() && topology.GetLeader() != 0:
		return refuse("member %x (%s) was added to the running cluster %x: %s", listed.ID, f.Name, topology.GetClusterId(), joinAdvice)
	case known.ID == 0 && topology.GetClusterId() == member.ClusterID(initial) && changed:
		return refuse("member %x (%s) was removed: add it again, with %s, and %s", id, f.Name, f.addCommand(own), joinAdvice)
	}
	return nil
}

// joinAdvice names the directory because a member that is refused after its start has written a log with its old ID.
const joinAdvice = "start it with --initial-cluster-state existing and an empty --data-dir"

// checkNoOtherCluster keeps a cluster of the initial members from starting while one of them runs in another
// cluster: the rest could form a quorum, and clients would reach either. replies are the topologies of the
// other initial members. The members of a cluster that is being replaced stop one at a time, so this process
// waits for a cluster of several. It is refused beside a single member.
func (d discovery) checkNoOtherCluster(ctx context.Context, initial []member.Member, own []string, replies map[string]*consensusv1.Topology) error {
	urls := slices.Collect(maps.Keys(replies))
	url, running := d.runningCluster(ctx, initial, replies)
	if running == nil {
		return ctx.Err()
	}
	reason := func() string {
		return fmt.Sprintf("the member at %s belongs to the running cluster %x, so this member would start a second one: to join it, run %s "+
			"and start with an empty --data-dir and --initial-cluster-state existing; to replace it, stop its members",
			url, running.GetClusterId(), d.addCommand(own))
	}
	if len(initial) == 1 || len(running.GetMembers()) == 1 || d.client.Network == nil {
		return refuse("%s", reason())
	}
	return d.await(ctx, nil, "waiting for another cluster to stop", func(ctx context.Context) (string, error) {
		if url, running = d.runningCluster(ctx, initial, d.client.Topologies(ctx, urls)); running == nil {
			return "", ctx.Err()
		}
		return reason(), nil
	})
}

// runningCluster returns the reply of a member of another cluster that has a leader, or nil. A cluster that has no
// leader may be electing one, so it is asked again for a while.
func (d discovery) runningCluster(ctx context.Context, initial []member.Member, replies map[string]*consensusv1.Topology) (url string, _ *consensusv1.Topology) {
	for began := time.Now(); ; {
		var leaderless []string
		for _, url := range slices.Sorted(maps.Keys(replies)) {
			switch topology := replies[url]; {
			case len(topology.GetMembers()) == 0, topology.GetClusterId() == member.ClusterID(initial):
			case topology.GetLeader() != 0:
				return url, topology
			default:
				leaderless = append(leaderless, url)
			}
		}
		if len(leaderless) == 0 || clock.Pause(ctx, retryInterval) != nil {
			return "", nil
		}
		if time.Since(began) > claimElections*d.Election {
			d.log.Warn("starting a new cluster, but members of --initial-cluster belong to another one that has no leader", "peer_urls", leaderless)
			return "", nil
		}
		replies = d.client.Topologies(ctx, leaderless)
	}
}

// join queries the cluster to join. fresh means that the data directory has no log yet.
func (d discovery) join(ctx context.Context, fresh bool) (Result, error) {
	cluster := d.cluster()
	joined, err := d.awaitListed(ctx, cluster, fresh)
	if err != nil {
		if fresh || ctx.Err() != nil {
			return Result{}, err
		}
		// The others have this member in their list and will contact it.
		d.log.Warn("the cluster to join is not responding yet", "error", err)
		return Result{}, nil
	}
	// Advertise the URLs under which the member was added, as the member list writes them. added is empty if
	// --initial-cluster omits this member, which is allowed once it has a log.
	added := cluster.Strings(d.Name)
	if self := findByURLs(ctx, joined.Members, added); self != nil {
		added = self.PeerURLs
	}
	return Result{PeerURLs: added, Joined: joined}, nil
}

// awaitListed retries until a reply lists this member. The leader's reply is final; a follower may
// not have applied the addition yet.
func (d discovery) awaitListed(ctx context.Context, cluster config.Cluster, fresh bool) (*datadir.Joined, error) {
	ctx, cancel := d.client.Within(ctx, joinTimeout)
	defer cancel()
	var last error
	for {
		topology, err := d.bestTopology(ctx, cluster.PeerURLs(d.Name))
		if err == nil {
			joined := &datadir.Joined{
				ClusterID: topology.GetClusterId(), Members: peers.MembersOf(topology),
				FromLeader: topology.GetLeader() == topology.GetMemberId(),
			}
			if fresh {
				joined.Self, err = d.findSelf(ctx, joined.Members, cluster)
			}
			if err == nil || joined.FromLeader {
				return joined, err
			}
		}
		if ctx.Err() == nil || last == nil { // an earlier error says more than a timeout
			last = err
		}
		if clock.Pause(ctx, retryInterval) != nil {
			return nil, last
		}
	}
}

// bestTopology queries the members in turn. It returns the leader's reply, or else one with the
// highest term.
func (d discovery) bestTopology(ctx context.Context, peerURLs []string) (*consensusv1.Topology, error) {
	if len(peerURLs) == 0 {
		return nil, refuse("--initial-cluster-state existing needs the other members in --initial-cluster: write name=http://host:port for each of them")
	}
	var best *consensusv1.Topology
	var reason error
	for _, url := range peerURLs {
		topology, err := d.client.Topology(ctx, url)
		switch {
		case err != nil:
			reason = err
		case len(topology.GetMembers()) == 0: // not bootstrapped yet
		case topology.GetLeader() == topology.GetMemberId():
			return topology, nil
		case best == nil || topology.GetTerm() > best.GetTerm():
			best = topology
		}
	}
	if best == nil {
		return nil, failure.Wrap(failure.Config, fmt.Sprintf(
			"no member of the cluster to join answers at %s: start it, or fix --initial-cluster", strings.Join(peerURLs, ",")), reason)
	}
	return best, nil
}

// findSelf returns this member's ID. Like etcd, it requires --initial-cluster to list exactly the
// cluster's members, under the same peer URLs.
func (d discovery) findSelf(ctx context.Context, members []member.Member, cluster config.Cluster) (uint64, error) {
	own := cluster.Strings(d.Name)
	self := findByURLs(ctx, members, own)
	matched := map[uint64]bool{}
	for name := range cluster {
		if m := findByURLs(ctx, members, cluster.Strings(name)); m != nil {
			matched[m.ID] = true
		}
	}
	switch {
	case self == nil:
		return 0, refuse("the cluster has no member with the peer URLs %s: add it first, with %s", strings.Join(own, ","), d.addCommand(own))
	case self.Started():
		return 0, errRanBefore(self.ID, self.Name)
	case len(matched) != len(members) || len(cluster) != len(members):
		return 0, refuse("--initial-cluster does not match the cluster's members: set it to %s", clusterFlag(members, self.ID, d.Name))
	}
	return self.ID, nil
}

// clusterFlag returns the --initial-cluster that matches members, as etcdctl prints it.
func clusterFlag(members []member.Member, self uint64, selfName string) string {
	var entries []string
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b member.Member) int { return cmp.Compare(a.ID, b.ID) }) {
		if m.ID == self {
			m.Name = selfName
		}
		for _, url := range m.PeerURLs {
			entries = append(entries, cmp.Or(m.Name, fmt.Sprintf("%x", m.ID))+"="+url)
		}
	}
	return strings.Join(entries, ",")
}

func (f *Flags) addCommand(peerURLs []string) string {
	name := logging.ShellWord(f.Name)
	if f.Auto.Replica {
		name += " --learner"
	}
	return fmt.Sprintf(`"etcdctl member add %s --peer-urls=%s"`,
		name, logging.ShellWord(strings.Join(peerURLs, ",")))
}

func errRanBefore(id uint64, name string) error {
	return refuse("member %x (%s) has run before, and its data is not in --data-dir: put it back in place of what is there, or remove the "+
		`member with "etcdctl member remove %x", add it again, and %s`, id, name, id, joinAdvice)
}

// findByURLs returns the member with these peer URLs, or nil. It resolves host names only if no member's URLs
// are equal as strings.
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

func sameURLs(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}
