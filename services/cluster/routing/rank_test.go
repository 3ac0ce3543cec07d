package routing

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// TestRank runs testdata/rank. "table" takes one member per line, with its endpoint and state; the first is
// the leader unless there is none. "rank" prints the candidates of each line's query, with their hedge delays.
func TestRank(t *testing.T) {
	var table *Table
	datadriven.RunTest(t, "testdata/rank", func(t *testing.T, d *datadriven.TestData) string {
		if d.Cmd == "table" {
			table = parseTable(t, d)
			return ""
		}
		var out strings.Builder
		for line := range strings.Lines(d.Input) {
			var candidates []string
			for _, c := range table.Rank(parseQuery(t, strings.Fields(line)), nil) {
				candidates = append(candidates, fmt.Sprintf("%s (%v, %v)", c.Endpoint, c.Reason, c.HedgeAfter))
			}
			fmt.Fprintf(&out, "%s: %s\n", strings.TrimSpace(line), cmp.Or(strings.Join(candidates, " "), "none"))
		}
		return out.String()
	})
}

func parseTable(t *testing.T, d *datadriven.TestData) *Table {
	t.Helper()
	table := &Table{Leader: 1, LeaderBusy: d.HasArg("busy"), LeaderStalled: d.HasArg("stalled")}
	d.MaybeScanArgs(t, "own", &table.Own)
	d.MaybeScanArgs(t, "zone", &table.Zone)
	d.MaybeScanArgs(t, "leader", &table.Leader)
	d.MaybeScanArgs(t, "last-leader", &table.LastLeader)
	d.MaybeScanArgs(t, "election", &table.Timing.Election)
	for line := range strings.Lines(d.Input) {
		words := strings.Fields(line)
		is := func(word string) bool { return slices.Contains(words, word) }
		applied, _ := strconv.ParseUint(option(words, "applied"), 10, 64)
		head, _ := strconv.ParseInt(option(words, "head"), 10, 64)
		table.Nodes = append(table.Nodes, Node{
			Applied: applied, Head: head, KeepsUp: is("keeps-up"),
			ID: uint64(len(table.Nodes) + 1), Endpoint: words[0],
			Zone: option(words, "zone"), Degraded: option(words, "degraded"),
			Learner: is("learner") || is("replica"), Replica: is("replica"), Up: !is("down"), Unhealthy: is("unhealthy"), Overtaken: is("overtaken"),
			Follows: table.HasLeader() && !is("down") && !is("unhealthy") && !is("lags") && !is("learner"),
		})
	}
	return table
}

func option(words []string, name string) string {
	for _, word := range words {
		if value, ok := strings.CutPrefix(word, name+"="); ok {
			return value
		}
	}
	return ""
}

func parseQuery(t *testing.T, words []string) *Query {
	t.Helper()
	class := slices.Index([]string{"write", "linearizable", "serializable", "member", "search", "changes"}, words[0])
	work := slices.Index([]string{"control", "barrier", "key", "range", "snapshot"}, words[1])
	require.NotContains(t, []int{class, work}, -1)
	q := &Query{Class: Class(class), Work: Work(work), Unconfirmed: slices.Contains(words, "unconfirmed")}
	q.Hint, _ = strconv.ParseUint(option(words, "hint"), 10, 64)
	q.Revision, _ = strconv.ParseInt(option(words, "revision"), 10, 64)
	q.Previous = option(words, "previous")
	for endpoint := range strings.FieldsFuncSeq(option(words, "failed"), func(r rune) bool { return r == ',' }) {
		q.Fail(endpoint)
	}
	return q
}

func TestReplicasTakeTurns(t *testing.T) {
	replica := func(id uint64) Node {
		return Node{ID: id, Endpoint: fmt.Sprint("r", id), Up: true, Follows: true, Learner: true, Replica: true}
	}
	table := &Table{Leader: 1, Nodes: []Node{{ID: 1, Endpoint: "leader", Up: true, Follows: true}, replica(2), replica(3), replica(4)}}
	firsts := map[string]int{}
	for turn := range uint32(600) {
		first, _ := table.First(Query{Class: Linearizable, Work: Key, Turn: turn})
		firsts[first]++
	}
	require.Equal(t, map[string]int{"r2": 200, "r3": 200, "r4": 200}, firsts)
}

// In any cluster, a replica leaves the voters' order as it is, and comes before one only if it keeps up and is not slow.
func TestAReplicaOnlyAddsACandidate(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	coin := func() bool { return random.IntN(2) == 0 }
	rarely := func() bool { return random.IntN(4) == 0 }
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	for range 20000 {
		table := Table{Leader: random.Uint64N(4), LeaderBusy: coin(), Own: pick("", "1", "2"), Zone: pick("", "a")}
		for id := uint64(1); id <= 4; id++ {
			n := Node{ID: id, Endpoint: fmt.Sprint(id), Up: !rarely(), Zone: pick("a", "b"), Degraded: pick("", "", "disk", "cpu")}
			n.Unhealthy, n.Overtaken, n.Learner, n.Replica = rarely(), rarely(), id == 4, id == 4 && n.Up
			n.Follows = n.Up && !n.Unhealthy && table.HasLeader() && !rarely()
			table.Nodes = append(table.Nodes, n)
		}
		q, replica := &Query{Class: Class(random.IntN(4)), Work: Work(random.IntN(5))}, table.Nodes[3]
		with := table.Rank(q, nil)
		if at := slices.IndexFunc(with, func(c Candidate) bool { return c.Endpoint == replica.Endpoint }); at >= 0 {
			require.Positive(t, with[at].HedgeAfter, "a read that hangs there moves on")
			require.True(t, at == len(with)-1 || !table.HasLeader() && table.Node(with[at+1].Endpoint).Unhealthy ||
				replica.Follows && !replica.Overtaken && replica.Degraded == "", "%+v %+v", table, q)
			with = slices.Delete(with, at, at+1)
		}
		table.Nodes = table.Nodes[:3]
		require.True(t, slices.Equal(table.Rank(q, nil), with), "%+v %+v", table, q)
	}
}

func (r Reason) String() string {
	return [...]string{
		"hinted", "local", "near replica", "near follower", "replica", "near leader", "previous", "relief", "leader",
		"voter", "slow", "detached", "unhealthy", "last replica", "unreachable",
	}[r]
}
