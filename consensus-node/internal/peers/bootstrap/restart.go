package bootstrap

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/config"
)

// restart takes all peer URLs from the stored member list. As in etcd, --initial-cluster and
// --initial-advertise-peer-urls apply to the first start only, and may be missing or stale later.
func (d discovery) restart(ctx context.Context) (Result, error) {
	s := d.readStored()
	result := Result{Others: s.otherURLs()}
	peers.LookUp(ctx, result.Others)
	if s.self.ID != 0 {
		var err error
		if result.Moved, err = d.checkPlace(ctx, s); err != nil {
			return Result{}, err
		}
		if listed, flagged := d.listedURLs(ctx, s.self, result.Others); !result.Moved {
			result.PeerURLs, result.FlagURLs = listed, flagged
		}
	}
	if !d.Existing && !d.Force && !slices.ContainsFunc(s.members, member.Member.HasRun) {
		if err := d.checkNeverRan(ctx, s); err != nil {
			return Result{}, err
		}
	}
	return result, d.checkForce(ctx, s)
}

// checkNeverRan applies checkNoOtherCluster to a member that was bootstrapped or restored, but whose cluster has
// not had a leader yet.
func (d discovery) checkNeverRan(ctx context.Context, s stored) error {
	urls := append(d.cluster().PeerURLs(d.Name), s.otherURLs()...)
	if len(s.members) == 0 { // nothing was applied yet
		flagged, err := d.Member()
		if err != nil {
			return err
		}
		s.members = flagged.Initial
	}
	var replies map[string]*consensusv1.Topology
	// What is left of a stopped cluster names a leader for up to two election timeouts.
	for settled := time.Now().Add(leaderStaleElections * d.Election); ; {
		late := time.Now().After(settled)
		replies = d.client.Topologies(ctx, urls)
		err := d.checkNotReplaced(s, replies)
		if err == nil {
			break
		}
		if late || clock.Pause(ctx, d.Election/4) != nil {
			return err
		}
	}
	// The stored list may be behind the log, so a cluster that lists this member is its own.
	maps.DeleteFunc(replies, func(_ string, t *consensusv1.Topology) bool { return lists(t, s.self.ID) })
	return d.checkNoOtherCluster(ctx, s.members, d.PeerURLs.Strings(), replies)
}

// leaderStaleElections is for how many election timeouts a member must name a leader to show that it has a quorum.
const leaderStaleElections = 3

// checkNotReplaced returns an error if restored data would start a second cluster beside one that names a leader.
func (d discovery) checkNotReplaced(s stored, replies map[string]*consensusv1.Topology) error {
	for _, url := range slices.Sorted(maps.Keys(replies)) {
		t := replies[url]
		outside := len(s.members) == 1 && s.members[0].ID != t.GetMemberId()
		// The log decides, because a database that lags behind it has not run either.
		ranThere := !d.Dir.HasRun() && peers.FindByID(peers.MembersOf(t), s.self.ID).HasRun() && d.Dir.JustRestored()
		if t.GetLeader() != 0 && (outside || ranThere) {
			return refuse("the data in %s was restored, and the member at %s runs in cluster %x, so this member would start a second one: "+
				"to replace that cluster, stop all its members first; to join it, move the data directory away and replace this member",
				d.Dir.Path, url, t.GetClusterId())
		}
	}
	return nil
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
	listed = d.newestURLs(ctx, self.ID, listed, others)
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

// newestURLs returns a member's peer URLs in the newest list of the others, or else listed.
func (d discovery) newestURLs(ctx context.Context, id uint64, listed, others []string) []string {
	if replies := slices.Collect(maps.Values(d.client.Topologies(ctx, others))); len(replies) > 0 {
		newest := slices.MaxFunc(replies, func(a, b *consensusv1.Topology) int { return cmp.Compare(a.GetMembersVersion(), b.GetMembersVersion()) })
		if m := peers.FindByID(peers.MembersOf(newest), id); m.ID != 0 {
			return m.PeerURLs
		}
	}
	return listed
}
