package describe

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
)

func (e *Events) texts() (texts []string) {
	for _, event := range e.list(time.Now()) {
		texts = append(texts, event.GetText())
	}
	return texts
}

func TestChangesBecomeEvents(t *testing.T) {
	before := observation{
		leader: 1, term: 2, members: map[uint64]member.Member{1: {Name: "a"}, 2: {Name: "b", Learner: true}, 3: {Name: "c"}},
		degraded: map[uint64]string{2: "cpu"}, alarms: apply.Alarms{{Member: 3, Type: pb.AlarmType_CORRUPT}},
	}
	after := observation{
		leader: 2, term: 4, members: map[uint64]member.Member{1: {Name: "a"}, 2: {Name: "b"}, 10: {Name: "c"}},
		degraded: map[uint64]string{1: "disk"}, alarms: apply.Alarms{{Member: 1, Type: pb.AlarmType_NOSPACE}}, compacted: 7,
	}
	var events Events
	events.compare(time.Now(), before, after)
	events.compare(time.Now(), after, after)
	require.Equal(t, []string{
		"b became the leader in term 4", "a became much slower than the others: disk", "b (2) was promoted to a voter",
		"b is no longer degraded", "c (3) was removed", "c (a) joined", "CORRUPT alarm cleared for c", "NOSPACE alarm raised for a",
		"history compacted to revision 7",
	}, events.texts())
}

func TestAStartingMemberReportsNoEarlierElection(t *testing.T) {
	for self, want := range map[uint64][]string{1: {"a became the leader in term 4"}, 2: nil} {
		first := observation{self: self, leader: 1, term: 4, members: map[uint64]member.Member{1: {Name: "a"}, 2: {Name: "b"}}}
		var events Events
		events.compare(time.Now(), baseline(first, 0), first)
		require.Equal(t, want, events.texts())
	}
}

// A sole voter can win its election before the first observation reads the term.
func TestAnElectionThatAMemberWinsAtOnceIsReported(t *testing.T) {
	first := observation{self: 1, leader: 1, term: 2, members: map[uint64]member.Member{1: {Name: "a"}}}
	var events Events
	events.compare(time.Now(), baseline(first, first.term), first)
	require.Equal(t, []string{"a became the leader in term 2"}, events.texts())
}

func TestOneKindDoesNotDisplaceTheOthers(t *testing.T) {
	var events Events
	events.Defragmented("a", time.Second)
	for i := range 100 {
		events.add(time.Now(), "compaction", "%d", i)
	}
	require.Len(t, events.texts(), 1+eventsMax)
	require.Equal(t, []string{"a was defragmented in 1s", "68"}, events.texts()[:2])
}

func TestProcessesThatGoDownAndComeBackAreEvents(t *testing.T) {
	var events Events
	known := processes{}
	see := func(quorum bool, seen processes) {
		events.compareProcesses(time.Now(), "a", known, sighting{processes: seen, quorum: quorum})
	}
	see(true, processes{"b": {presence: down}, "hub": {presence: up, run: 1}})
	see(true, processes{"b": {presence: up}, "c": {presence: up}, "hub": {presence: up, run: 1}})
	require.Empty(t, events.texts(), "processes connect one by one after a start")

	see(true, processes{"b": {presence: down}, "c": {presence: up}, "hub": {presence: up, run: 2}})
	see(false, processes{"b": {presence: down}, "c": {presence: down}, "hub": {presence: stopped, run: 2}})
	see(false, processes{"b": {presence: down}, "c": {presence: down}})
	see(true, processes{"b": {presence: up}, "c": {presence: up}, "hub": {presence: up, run: 3}})
	require.Equal(t, []string{
		"b went down or became unreachable", "hub restarted", "c went down, or a is cut off from it", "hub was stopped",
		"b came back", "c came back, or a reaches it again", "hub came back",
	}, events.texts())
}

func TestAPausedMemberDoesNotJudgeTheOthersAtOnce(t *testing.T) {
	var own pauses
	var settled []bool
	for _, second := range []int64{0, 1, 60, 61, 62, 63} {
		settled = append(settled, own.settled(time.Unix(second, 0), 3*time.Second))
	}
	require.Equal(t, []bool{true, true, false, false, false, true}, settled)
}
