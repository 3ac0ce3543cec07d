package automember

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// three returns the members a, b and c, whose URLs are their names.
func three() (members []member.Member) {
	for i, name := range []string{"a", "b", "c"} {
		members = append(members, member.Member{ID: uint64(i + 1), Name: name, PeerURLs: []string{name}})
	}
	return members
}

func empty(dirID uint64) Report {
	return Report{InspectResponse: &peerv1.InspectResponse{Ticket: dirID, Plan: member.ClusterID(three())}}
}

func running(id uint64, founders ...uint64) Report {
	return Report{InspectResponse: &peerv1.InspectResponse{
		ClusterId: member.ClusterID(three()), MemberId: id, Leader: 1, LeaderUrls: []string{"a"}, Founders: founders,
	}}
}

// Directory IDs and marks are stored in member lists, so every release must compute the same.
func TestIDsAreStable(t *testing.T) {
	_, mark := (&Cluster{List: &member.List{}}).marks("a")
	require.Equal(t, []uint64{0x136b06b, 0x8d3c42137deb9e41}, []uint64{DirID(1), mark})
}

func TestBootstrapNeedsTwoEqualRounds(t *testing.T) {
	n := &Newcomer{Name: "a", DirID: 1, Listed: three()}
	round := func(b Report, quiet bool) Step { return n.Decide(Reports{"a": empty(1), "b": b, "c": empty(3)}, quiet) }
	require.Nil(t, round(empty(2), true).Founders)
	require.Nil(t, round(empty(4), true).Founders, "b may have voted before it was wiped")
	require.Contains(t, round(Report{}, true).Wait, "b does not answer")
	require.Nil(t, round(empty(4), true).Founders)
	require.Contains(t, round(empty(4), false).Wait, "dialling")
	require.Equal(t, []uint64{1, 4, 3}, round(empty(4), true).Founders)

	require.NotNil(t, round(running(2, 1, 4, 3), false).Founders, "b bootstrapped first")
	require.NotNil(t, round(running(2, 9, 4, 3), true).Leader, "this directory was wiped since")
}

func TestNoJoinBetweenTwoHistories(t *testing.T) {
	restored := running(2)
	restored.Generation = 5
	leader, wait := Reports{"a": running(1), "b": restored}.Leader()
	require.Nil(t, leader)
	require.Contains(t, wait, "different clusters or generations")
}

func TestReplacement(t *testing.T) {
	type request = peerv1.ReconcileRequest
	elsewhere := func(old Report, down int) func(*Cluster, *request) {
		return func(c *Cluster, r *request) {
			r.PeerUrls, c.Reports["d"], c.Reports["c"], c.Links[3] = []string{"d"}, c.Reports["c"], old, Link{DownTimeouts: down}
		}
	}
	learner := func(id uint64) func(*Cluster, *request) {
		return func(c *Cluster, _ *request) {
			c.List = member.NewList(append(three(), member.Member{ID: id, Name: "e", PeerURLs: []string{"e"}, Learner: true}), nil, member.Version{})
		}
	}
	stalled := func(c *Cluster, r *request) {
		learner(DirID(8))(c, r)
		c.Reports["e"] = running(DirID(8))
		c.Reports["e"].Faulty = true
	}
	for name, test := range map[string]struct {
		change func(*Cluster, *request)
		wait   string // empty if c is removed
	}{
		"wiped":               {func(*Cluster, *request) {}, ""},
		"old URL refuses":     {elsewhere(Report{Refused: true}, refusedTimeouts), ""},
		"restarting":          {elsewhere(Report{Refused: true}, 1), "may still be running"},
		"old URL is silent":   {elsewhere(Report{}, 1000), "may still be running"},
		"duplicate":           {elsewhere(running(3), 1000), "may still be running"},
		"still connected":     {func(c *Cluster, _ *request) { c.Links[3] = Link{Connected: true} }, "may still be running"},
		"other token":         {func(_ *Cluster, r *request) { r.Token = "x" }, "--initial-cluster-token"},
		"other name":          {func(_ *Cluster, r *request) { r.Name = "x" }, "has this member's peer URL"},
		"restored data":       {func(_ *Cluster, r *request) { r.Goal, r.Generation = Release, 1 }, "later generation"},
		"firewall":            {func(c *Cluster, _ *request) { c.Reports["c"] = Report{Problem: "timeout"} }, "does not reach"},
		"b is damaged":        {func(c *Cluster, _ *request) { c.Reports["b"].Faulty = true }, "no quorum"},
		"b lags":              {func(c *Cluster, _ *request) { c.Links[2] = Link{Connected: true} }, "no quorum"},
		"another join":        {learner(DirID(8)), "one at a time"},
		"a stalled join":      {stalled, ""},
		"a permanent learner": {learner(8), "--max-learners"},
		"beside a replica":    {learner(DirIDFor(DirID(8), true)), ""},
		"by a replica":        {func(c *Cluster, r *request) { r.Ticket = DirIDFor(r.Ticket, true); c.Reports["c"] = empty(r.Ticket) }, "another --name"},
		"misspelled resize":   {func(_ *Cluster, r *request) { r.Goal, r.Names = Resize, []string{"a", "B"} }, "B is not a healthy voter"},

		"unproven, elsewhere": {func(c *Cluster, r *request) {
			elsewhere(Report{Refused: true}, refusedTimeouts)(c, r)
			c.Unproven = true
		}, "--cluster-secret-file"},
		"unproven, at a listed URL": {func(c *Cluster, r *request) {
			elsewhere(Report{Refused: true}, refusedTimeouts)(c, r)
			c.Unproven, c.ListedURLs = true, map[string][]string{"c": {"d"}}
		}, ""},
		"unproven resize": {func(c *Cluster, r *request) {
			c.Unproven, r.Goal, r.Names = true, Resize, []string{"a", "b"}
		}, "--cluster-secret-file"},
		"unproven leave": {func(c *Cluster, r *request) {
			c.Unproven, r.Goal, r.MemberId = true, Leave, 3
		}, "--cluster-secret-file"},
		"unproven, at its URL": {func(c *Cluster, _ *request) { c.Unproven = true }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			up := Link{Connected: true, CaughtUp: true}
			c := &Cluster{
				Leader: 1, List: member.NewList(three(), nil, member.Version{}), LearnersMax: 1,
				Reports: Reports{"a": running(1), "b": running(2), "c": empty(DirID(7))}, Links: map[uint64]Link{1: up, 2: up},
			}
			r := &request{Goal: Join, Name: "c", PeerUrls: []string{"c"}, Ticket: DirID(7)}
			test.change(c, r)
			d := c.Decide(r)
			require.Contains(t, d.Wait, test.wait)
			require.Equal(t, test.wait == "", d.Kind == member.Remove && d.Member.GetMemberId() == 3, d)
		})
	}
}

func TestAReplicaStays(t *testing.T) {
	replica := member.Member{ID: DirIDFor(DirID(1), true), Name: "r", PeerURLs: []string{"r"}, Learner: true}
	require.EqualValues(t, 0x136b069, replica.ID)
	c := &Cluster{
		Leader: 1, List: member.NewList(append(three()[:1], replica), nil, member.Version{}), LearnersMax: 1, Names: []string{"a", "r"},
		Reports: Reports{"a": running(1)}, Links: map[uint64]Link{1: {CaughtUp: true}, replica.ID: {DownTimeouts: 1000}},
	}
	require.Zero(t, c.CleanUp())
	require.Contains(t, c.Decide(&peerv1.ReconcileRequest{Goal: Promote, MemberId: replica.ID}).Wait, "joined as a replica")
	require.Equal(t, Decision{Barrier: true}, c.Decide(&peerv1.ReconcileRequest{Goal: Resize, Names: []string{"a"}}))
	require.Equal(t, None, Self{Current: true, StaysLearner: true}.Goal())
}

// The damaged voter cannot leave before the learner has taken its place in the quorum.
func TestPromotionBesideADamagedVoter(t *testing.T) {
	up, learner := Link{Connected: true, CaughtUp: true}, DirID(8)
	c := &Cluster{
		Leader: 1, List: member.NewList(append(three()[:2], member.Member{ID: learner, Name: "e", PeerURLs: []string{"e"}, Learner: true}), nil, member.Version{}),
		Reports: Reports{"a": running(1), "b": running(2), "e": running(learner)}, Links: map[uint64]Link{1: up, 2: up, learner: up},
	}
	c.Reports["b"].Faulty = true
	require.Contains(t, c.Decide(&peerv1.ReconcileRequest{Goal: Leave, MemberId: 2}).Wait, "no quorum")
	require.Equal(t, member.Promote, c.Decide(&peerv1.ReconcileRequest{Goal: Promote, MemberId: learner}).Kind)
}

// It would return as a voter.
func TestADamagedLearnerOfAnOperatorStays(t *testing.T) {
	up := Link{Connected: true, CaughtUp: true}
	for learner, removed := range map[uint64]bool{8: false, DirIDFor(8<<checksumBits, true): true} {
		added := member.Member{ID: learner, Name: "e", PeerURLs: []string{"e"}, ClientURLs: []string{"e"}, Learner: true}
		c := &Cluster{
			Leader: 1, List: member.NewList(append(three()[:1], added), nil, member.Version{}),
			Reports: Reports{"a": running(1), "e": running(learner)}, Links: map[uint64]Link{1: up, learner: up},
		}
		c.Reports["e"].Faulty = true
		decision := c.Decide(&peerv1.ReconcileRequest{Goal: Leave, MemberId: learner})
		require.Equal(t, removed, decision.Member != nil, decision.Wait)
		require.Equal(t, !removed, strings.Contains(decision.Wait, "a learner that an operator added"))
	}
}
