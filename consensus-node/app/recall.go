package app

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
)

// recall has a member that ran before go by the member list for where it is reached and where the others are: what --initial-cluster and
// --initial-advertise-peer-urls say counts for the first start alone, as in etcd, and may be left out or out of date later. If its own list
// has another address than the flag, the others are asked: it may have been moved while it was away. What cannot be read is for Open to say.
func (c *Config) recall(ctx context.Context, log *slog.Logger) {
	var members []member.Member
	_ = store.ReadRows(c.databasePath(), member.Bucket, func(key, value []byte) error {
		m, err := member.ParseRow(key, value)
		members = append(members, m)
		return err
	})
	if len(members) == 1 && !c.existing() { // whatever its name was; one that joins may know of the first member alone
		members[0].Name = c.Name
	}
	var own []member.Member
	c.others = nil
	for _, m := range members {
		if m.Name == c.Name {
			own = append(own, m)
		} else {
			c.others = append(c.others, m.PeerURLs...)
		}
	}
	if len(own) != 1 { // nothing was applied yet, or members share a name, which only the flags tell apart
		return
	}
	urls := own[0].PeerURLs
	c.ownID = own[0].ID
	if sameURLs(urls, c.AdvertisePeerURLs.Strings()) {
		return
	}
	for _, m := range membersOf(newestOf(askAll(ctx, c.others))) {
		if m.ID == own[0].ID {
			urls = m.PeerURLs
		}
	}
	if flagged := c.AdvertisePeerURLs.Strings(); !slices.Equal(flagged, []string{defaultPeerURL}) {
		c.flaggedPeerURLs = flagged
	}
	if flagged := c.flaggedPeerURLs; flagged != nil && !config.SameURLs(ctx, urls, flagged) {
		log.Warn("the member list has other peer URLs for this member than --initial-advertise-peer-urls: if it was moved, tell the cluster with member update",
			"peer_urls", urls, "flag", flagged)
	}
	if err := c.AdvertisePeerURLs.Set(strings.Join(urls, ",")); err != nil {
		log.Warn("the member list has peer URLs for this member that it cannot use: update them", "peer_urls", urls, "error", err)
	}
}

// The others are asked for some election timeouts before a new cluster is forced. One that has lost its majority claims to lead for one or two, and
// those that have lost their leader, or have just begun, elect the next within a few.
const (
	forceElections = 5
	claimElections = 3
)

// refuseNeedlessForce refuses --force-new-cluster if the others have a leader, or elect one: they would be removed for good, with all that they have
// written. The flag may have been left in place when the cluster had grown again, or this may be a copy of a member's data.
func (c *Config) refuseNeedlessForce(ctx context.Context) error {
	if !c.ForceNewCluster || len(c.others) == 0 {
		return nil
	}
	election := time.Duration(c.ElectionMs) * time.Millisecond
	for began := time.Now(); ; {
		passed := time.Since(began)
		answers := askAll(ctx, c.others)
		leads := slices.IndexFunc(answers, func(t *consensusv1.Topology) bool {
			return t.GetLeader() != 0 && t.GetLeader() == t.GetMemberId() && slices.ContainsFunc(t.GetMembers(), func(m *consensusv1.Member) bool {
				return m.GetId() == c.ownID // else it is another cluster, at addresses of this one
			})
		})
		switch {
		case leads >= 0 && passed > claimElections*election:
			return failure.New(failure.Config, fmt.Sprintf("--force-new-cluster would remove the other members for good, and they have a leader, %x: "+
				"take the flag away, or start a copy of the data where it does not reach them", answers[leads].GetMemberId()))
		case passed > forceElections*election:
			return nil
		}
		if err := clock.Pause(ctx, joinPause); err != nil {
			return err // nobody wants the new cluster any more
		}
	}
}

// newestOf is the answer that has seen most changes of members; nil if there is none.
func newestOf(answers []*consensusv1.Topology) *consensusv1.Topology {
	if len(answers) == 0 {
		return nil
	}
	return slices.MaxFunc(answers, func(a, b *consensusv1.Topology) int { return cmp.Compare(a.GetMembersVersion(), b.GetMembersVersion()) })
}

// askAll asks members for the topology, all at once, and gives the answers of those that do.
func askAll(ctx context.Context, peerURLs []string) (answers []*consensusv1.Topology) {
	came := make(chan *consensusv1.Topology, len(peerURLs))
	for _, url := range peerURLs {
		go func() {
			topology, _ := askMember(ctx, url) // nil if it does not answer
			came <- topology
		}()
	}
	for range peerURLs {
		if topology := <-came; topology != nil {
			answers = append(answers, topology)
		}
	}
	return answers
}

func sameURLs(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}
