package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// report returns the report of member me. Member "a" has ID 1 and the URL http://a:1, and so on.
func report(me, leader, term, version uint64, members ...string) *consensusv1.Topology {
	t := &consensusv1.Topology{ClusterId: 9, MemberId: me, Leader: leader, Term: term, MembersVersion: version}
	for _, name := range members {
		t.Members = append(t.Members, &consensusv1.Member{Id: uint64(name[0] - 'a' + 1), Name: name, PeerUrls: []string{"http://" + name + ":1"}})
	}
	return t
}

// tracker applies events to a State.
type tracker struct {
	*State
	t *testing.T
}

func track(t *testing.T, own string, endpoints ...string) *tracker {
	t.Helper()
	return &tracker{NewState(endpoints, own), t}
}

func (s *tracker) joined(address string, report *consensusv1.Topology) {
	s.t.Helper()
	var err error
	s.State, err = s.Joined(address, report)
	require.NoError(s.t, err)
}

func (s *tracker) lost(address string) { s.State = s.Lost(address, errors.New("refused")) }

func (s *tracker) leader() string { return s.Member(s.Leader).Address }

func (s *tracker) addresses() (all []string) {
	for _, e := range s.Endpoints {
		all = append(all, e.Address)
	}
	return all
}

func TestDialEndpoint(t *testing.T) {
	for text, want := range map[string]Endpoint{
		"http://a:1": {"http", "a:1"}, "https://a:1/": {"https", "https://a:1"}, "a:1": {"http", "a:1"},
		"10.0.0.1:2380":      {"http", "10.0.0.1:2380"},
		"https://[::1]:2380": {"https", "https://[::1]:2380"}, "": {"http", ""},
	} {
		require.Equal(t, want, dialEndpoint(text), text)
	}
}

func TestMembersAreReplaced(t *testing.T) {
	s := track(t, "", "http://b:1", "a:1")
	require.Equal(t, []string{"b:1", "a:1"}, s.addresses())
	s.joined("a:1", report(1, 0, 1, 0))
	require.Equal(t, []string{"b:1", "a:1"}, s.addresses(), "a node that has not started knows no members")
	s.joined("a:1", report(1, 1, 2, 2, "a", "b"))
	s.joined("b:1", report(2, 1, 2, 3, "a", "b", "c"))
	require.Equal(t, []string{"b:1", "a:1", "c:1"}, s.addresses(), "configured ones first")
	s.joined("c:1", report(3, 1, 2, 1, "a"))
	s.joined("a:1", report(1, 3, 3, 3, "a", "b", "c"))
	require.Equal(t, []string{"b:1", "a:1", "c:1"}, s.addresses())
	require.Equal(t, "c:1", s.leader())

	s.joined("c:1", report(3, 3, 3, 6, "c", "d"))
	require.Equal(t, []string{"c:1", "d:1"}, s.addresses(), "no configured member is left")
	s.lost("a:1")
	s.lost("b:1")
	s.joined("d:1", report(4, 0, 4, 1, "a"))
	require.Equal(t, []string{"c:1", "d:1"}, s.addresses(), "a new member replays an old list")
	s.lost("d:1")
	s.lost("c:1")
	require.Equal(t, []string{"b:1", "a:1", "c:1", "d:1"}, s.addresses(), "the list may be out of date")
}

// A follower that is cut off from the leader knows of none, which does not depose the leader.
func TestLeaderIsNotForgotten(t *testing.T) {
	s := track(t, "", "a:1", "b:1")
	s.joined("a:1", report(1, 1, 2, 2, "a", "b"))
	s.joined("b:1", report(2, 0, 2, 2, "a", "b"))
	require.Equal(t, "a:1", s.leader())
	s.joined("a:1", report(1, 0, 2, 2, "a", "b"))
	require.Empty(t, s.leader())
	s.joined("a:1", report(1, 1, 3, 2, "a", "b"))
	s.joined("b:1", report(2, 0, 4, 2, "a", "b"))
	require.Empty(t, s.leader(), "an election is in progress")
}

func TestAnEndpointMayBeAnAlias(t *testing.T) {
	s := track(t, "", "https://alias:1")
	s.joined("https://alias:1", report(1, 1, 2, 2, "a", "b"))
	require.Equal(t, []Endpoint{{"https", "https://alias:1"}, {"http", "b:1"}}, s.Endpoints)
	require.Equal(t, "https://alias:1", s.leader())
}

func TestEveryPeerURLIsTried(t *testing.T) {
	s := track(t, "", "a:1")
	list := report(1, 1, 2, 2, "a", "b")
	list.Members[1].PeerUrls = []string{"http://b:1", "http://b:2"}
	s.joined("a:1", list)
	require.Equal(t, []string{"a:1", "b:1", "b:2"}, s.addresses())
	s.lost("b:1")
	s.joined("b:2", report(2, 1, 2, 2, "a", "b"))
	require.Equal(t, []string{"a:1", "b:2"}, s.addresses())
	require.NoError(t, s.Member(2).Err)
}

// A process that was paused finds its own node silent too, and that member's URL may have changed.
func TestTheOwnNodeKeepsItsEndpoint(t *testing.T) {
	s := track(t, "own:2", "own:2", "a:1")
	s.joined("own:2", report(2, 0, 0, 0, "a", "b"))
	s.joined("a:1", report(1, 0, 0, 0, "a", "b"))
	s.lost("own:2")
	require.Equal(t, []string{"own:2", "a:1"}, s.addresses())
}

func TestErrorsNameTheCause(t *testing.T) {
	s := track(t, "", "a:1", "b:1")
	s.lost("a:1")
	require.EqualError(t, s.Err(), "no consensus node reached: a:1: refused; b:1: connecting")
	s.joined("b:1", report(2, 1, 2, 2, "a", "b"))
	require.NoError(t, s.Err())
	require.EqualError(t, s.LeaderErr(), `leader "a" at a:1 is unreachable: refused`)
	s.joined("a:1", report(1, 1, 2, 2, "a", "b"))
	require.NoError(t, s.LeaderErr())
}

// c was left with a higher term when a and b were rolled back, or it was a candidate whose messages were lost.
func TestATermThatNoMajorityHasIsForgotten(t *testing.T) {
	s := track(t, "", "a:1")
	s.joined("a:1", report(1, 1, 3, 3, "a", "b", "c"))
	s.joined("c:1", report(3, 0, 4, 3, "a", "b", "c"))
	s.lost("c:1")
	require.Empty(t, s.leader(), "b and c may have elected another")
	s.joined("b:1", report(2, 1, 3, 3, "a", "b", "c"))
	require.Equal(t, "a:1", s.leader())
}

// A learner may name a leader that is long gone.
func TestALearnerDoesNotHideALostLeader(t *testing.T) {
	learner := func(current *bool) *consensusv1.Topology {
		r := report(3, 1, 3, 3, "a", "b", "c")
		r.Members[2].Learner, r.ReplicaCurrent = true, current
		return r
	}
	s := track(t, "", "a:1")
	s.joined("c:1", learner(new(false)))
	require.Empty(t, s.leader(), "a replica that does not keep up")
	s.joined("c:1", learner(nil))
	require.Equal(t, "a:1", s.leader(), "there is no better report")
	s.joined("b:1", report(2, 0, 3, 3, "a", "b", "c"))
	require.Empty(t, s.leader(), "a voter knows better")
	s.joined("c:1", learner(new(true)))
	require.Equal(t, "a:1", s.leader(), "the leader answers the replica's barriers")
}

func TestTimingIsTheLongestOfTheVoters(t *testing.T) {
	timed := func(me uint64, electionMs uint32) *consensusv1.Topology {
		r := report(me, 1, 1, 1, "a", "b", "c")
		r.Members[2].Learner, r.ElectionMs = true, electionMs
		return r
	}
	s := track(t, "", "a:1")
	s.joined("c:1", timed(3, 9000))
	require.Equal(t, 9*time.Second, s.Timing.Election, "only a learner is reachable")
	s.joined("a:1", timed(1, 2000))
	s.joined("b:1", timed(2, 3000))
	require.Equal(t, 3*time.Second, s.Timing.Election)
	s.joined("b:1", timed(2, 0))
	require.Equal(t, 2*time.Second, s.Timing.Election)
	s.lost("a:1")
	s.joined("b:1", timed(2, 0))
	require.Equal(t, 2*time.Second, s.Timing.Election, "no voter reports its settings")

	s = track(t, "c:1", "c:1")
	s.joined("c:1", timed(3, 9000))
	s.joined("a:1", timed(1, 2000))
	require.Equal(t, 9*time.Second, s.Timing.Election, "the learner is in this process")
}
