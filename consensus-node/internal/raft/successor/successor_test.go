package successor

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRank(t *testing.T) {
	// Each word is a voter, with IDs from 1. Its first letter is its site, and neighbouring letters are 50 ms apart.
	// Then: - no candidate, ! unwell, < behind, + one more priority, > one more entry.
	for name, c := range map[string]struct {
		voters string
		order  []uint64
		best   int
	}{
		"no candidate":                    {"a-", nil, 0},
		"the only voter":                  {"a", []uint64{1}, 1},
		"log and ID break ties":           {"a a a> a-! a", []uint64{3, 1, 2, 5}, 4},
		"a far voter is last":             {"c> a a a a-!", []uint64{2, 3, 4, 1}, 3},
		"the majority's site":             {"a-! a b b b", []uint64{3, 4, 5, 2}, 3},
		"all equally far":                 {"a b c", []uint64{1, 2, 3}, 3},
		"nearest once the leader is back": {"b a a-!", []uint64{2, 1}, 1},
		"nearest while others are down":   {"a-! a b c c", []uint64{3, 4, 5, 2}, 3},
		"priority outweighs distance":     {"a a c+ c++ a-", []uint64{4, 3, 1, 2}, 1},
		"the log outweighs priority":      {"a+< c a-", []uint64{2, 1}, 1},
		"health outweighs all":            {"a+>! c< a-", []uint64{2, 1}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			words := strings.Fields(c.voters)
			var voters []Voter
			for i, w := range words {
				voters = append(voters, Voter{
					ID: uint64(i + 1), Candidate: !strings.Contains(w, "-"), Unwell: strings.Contains(w, "!"), Behind: strings.Contains(w, "<"),
					Priority: int64(strings.Count(w, "+")), Match: uint64(strings.Count(w, ">")),
				})
			}
			order, best := Rank(voters, func(a, b uint64) time.Duration {
				noise := time.Duration(10-a) * 100 * time.Microsecond
				return (time.Duration(words[a-1][0])-time.Duration(words[b-1][0])).Abs()*50*time.Millisecond + noise
			})
			require.Equal(t, c.order, order)
			require.Equal(t, c.best, best)
		})
	}
}

func TestProbationDoublesWithEachRelapse(t *testing.T) {
	var p Probation
	now := 0.0
	serve := func() float64 {
		began := now
		for p.Observe(now, true); !p.Passed(now); p.Observe(now, true) {
			now++
		}
		return now - began
	}
	for _, lasts := range []float64{3, 3, 6, 12, 24, 48, 96, 192, 384, 384} {
		require.InDelta(t, lasts, serve(), 0)
		p.Fail(now)
		p.Fail(now) // the same failure
	}
	serve()
	now += forgetAfter
	p.Fail(now)
	require.InDelta(t, 3, serve(), 0)
	p.Observe(now, false) // no failure
	require.InDelta(t, 3, serve(), 0)
}

// A member is usually suspected before it counts as failed.
func TestProbationDoublesAfterASuspicionToo(t *testing.T) {
	var p Probation
	for _, began := range []float64{0, 100} {
		p.Observe(began, true)
		p.Observe(began+50, true)
		p.Observe(began+51, false)
		p.Fail(began + 52)
	}
	p.Observe(200, true)
	require.False(t, p.Passed(205))
	require.True(t, p.Passed(206))
}
