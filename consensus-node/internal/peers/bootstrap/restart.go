package bootstrap

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/config"
)

// restart takes all peer URLs from the stored member list. As in etcd, --initial-cluster and
// --initial-advertise-peer-urls apply to the first start only, and may be missing or stale later.
func (d discovery) restart(ctx context.Context) (Result, error) {
	var members []member.Member
	// Read errors are left to datadir.Open.
	_ = store.ReadRows(d.Dir.DatabasePath(), member.Bucket, func(key, value []byte) error {
		m, err := member.ParseRow(key, value)
		members = append(members, m)
		return err
	})
	// The only member of a cluster may be renamed. This does not apply while joining, when the only stored
	// member may be another one.
	if len(members) == 1 && !d.Existing {
		members[0].Name = d.Name
	}
	var result Result
	var named []member.Member
	for _, m := range members {
		if m.ID == d.joinedAs || d.joinedAs == 0 && m.Name == d.Name {
			named = append(named, m)
		} else {
			result.Others = append(result.Others, m.PeerURLs...)
		}
	}
	var self member.Member
	if len(named) == 1 { // otherwise nothing was applied yet, or the name does not identify one member
		self = named[0]
		result.PeerURLs, result.FlagURLs = d.listedURLs(ctx, self, result.Others)
	}
	if !d.Existing && !d.Force && !slices.ContainsFunc(members, member.Member.HasRun) {
		if err := d.checkNeverRan(ctx, self.ID, members, result.Others); err != nil {
			return Result{}, err
		}
	}
	return result, d.checkForce(ctx, self.ID, result.Others)
}

// checkNeverRan applies checkNoOtherCluster to a member that was bootstrapped or restored, but whose cluster has
// not had a leader yet.
func (d discovery) checkNeverRan(ctx context.Context, self uint64, stored []member.Member, others []string) error {
	if len(stored) == 0 { // nothing was applied yet
		cluster, err := config.ParseCluster(d.Cluster)
		if err != nil {
			return err
		}
		flagged, err := d.member(cluster)
		if err != nil {
			return err
		}
		stored, others = flagged.Initial, cluster.PeerURLs(d.Name)
	}
	replies := d.client.Topologies(ctx, others)
	// The stored list may be behind the log. A cluster that lists this member is its own.
	maps.DeleteFunc(replies, func(_ string, t *consensusv1.Topology) bool { return lists(t, self) })
	return d.checkNoOtherCluster(ctx, stored, d.PeerURLs.Strings(), replies)
}

func lists(t *consensusv1.Topology, id uint64) bool {
	return slices.ContainsFunc(t.GetMembers(), func(m *consensusv1.Member) bool { return m.GetId() == id })
}

// listedURLs returns this member's peer URLs from the member list and from --initial-advertise-peer-urls, or
// nil for both if they are equal. If they differ, it takes the listed URLs from the other members' newest
// list, because this member may have been updated while it was down.
func (d discovery) listedURLs(ctx context.Context, self member.Member, others []string) (listed, flagged []string) {
	listed, flagged = self.PeerURLs, d.PeerURLs.Strings()
	if sameURLs(listed, flagged) {
		return nil, nil
	}
	if replies := slices.Collect(maps.Values(d.client.Topologies(ctx, others))); len(replies) > 0 {
		newest := slices.MaxFunc(replies, func(a, b *consensusv1.Topology) int { return cmp.Compare(a.GetMembersVersion(), b.GetMembersVersion()) })
		for _, m := range newest.GetMembers() {
			if m.GetId() == self.ID {
				listed = m.GetPeerUrls()
			}
		}
	}
	if slices.Equal(flagged, []string{DefaultPeerURL}) {
		flagged = nil
	}
	if flagged != nil && !d.Auto.Enabled && !config.SameURLs(ctx, listed, flagged) {
		d.log.Warn("the member list has other peer URLs for this member than --initial-advertise-peer-urls: if it has moved, run etcdctl member update",
			"peer_urls", listed, "flag", flagged)
	}
	if err := config.NewURLs(config.Advertise).Set(strings.Join(listed, ",")); err != nil {
		d.log.Warn("this member's peer URLs in the member list are invalid: run etcdctl member update", "peer_urls", listed, "error", err)
		return nil, flagged
	}
	return listed, flagged
}

// --force-new-cluster first polls the other members for forceElections election timeouts, which is enough for
// them to elect a leader. A leader that has lost its majority still reports itself as leader for one or two
// timeouts, so such reports count only after claimElections timeouts.
const (
	forceElections = 5
	claimElections = 3
)

// checkForce refuses --force-new-cluster if the others have or elect a leader: they would be removed
// permanently, with all their writes. The flag may have been left set after the cluster grew again,
// or the directory may be a copy.
func (d discovery) checkForce(ctx context.Context, self uint64, others []string) error {
	if !d.Force || len(others) == 0 {
		return nil
	}
	for began := time.Now(); ; {
		elapsed := time.Since(began)
		replies := slices.Collect(maps.Values(d.client.Topologies(ctx, others)))
		leader := slices.IndexFunc(replies, func(t *consensusv1.Topology) bool {
			// A cluster that does not list this member is another one at the same addresses.
			return lists(t, self) && t.GetLeader() != 0 && t.GetLeader() == t.GetMemberId()
		})
		switch {
		case leader >= 0 && elapsed > claimElections*d.Election:
			return refuse("--force-new-cluster would remove the other members for good, and they have a leader, %x: "+
				"remove the flag, or start a copy of the data where it cannot reach them", replies[leader].GetMemberId())
		case elapsed > forceElections*d.Election:
			return nil
		}
		if err := clock.Pause(ctx, retryInterval); err != nil {
			return err
		}
	}
}
