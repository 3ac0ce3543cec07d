package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// trouble is what is wrong with one voter.
type trouble struct {
	illness
	down, hangs bool
}

func syncsIn(d time.Duration) trouble { return trouble{sync: d, oneIn: 1} }

var (
	healthy  = trouble{}
	down     = trouble{down: true}
	hanging  = trouble{hangs: true}
	lowSpace = trouble{lowSpace: true}
	blocked  = trouble{blocked: true}
)

func (t trouble) String() string {
	switch {
	case t.down:
		return "down"
	case t.hangs:
		return "hangs"
	case t.lowSpace:
		return "low on space"
	case t.blocked:
		return "blocked"
	case t.sync > 0:
		return fmt.Sprint("syncs in ", t.sync)
	}
	return "healthy"
}

// plan is a set of lasting faults. It names the voters by their place, as outage does.
type plan struct {
	voters []trouble
	// cuts holds the links that carry nothing from the first place to the second.
	cuts [][2]int
	// priority is Faults.Priority.
	priority int64
}

func (p plan) String() string {
	var voters []string
	for place, t := range p.voters {
		voters = append(voters, fmt.Sprintf("%d: %v", place, t))
	}
	return fmt.Sprintf("%s; cut %v; priority %d", strings.Join(voters, ", "), p.cuts, p.priority)
}

// randomPlan draws a plan in which most voters are healthy and most links work.
func randomPlan(r *rand.Rand) plan {
	p := plan{voters: make([]trouble, oneOf(r, 2, 3, 3, 3, 4, 5, 5, 5)), priority: oneOf[int64](r, 0, 1, -1)}
	for range 1 + r.IntN(len(p.voters)) {
		slow := syncsIn(oneOf[time.Duration](r, 200, 1500, 3000, 3000) * time.Millisecond)
		p.voters[r.IntN(len(p.voters))] = oneOf(r, down, down, slow, slow, slow, lowSpace, lowSpace, hanging, blocked)
	}
	for range r.IntN(len(p.voters)) {
		from, to := oneOf(r, 0, r.IntN(len(p.voters))), r.IntN(len(p.voters))
		if from == to {
			continue
		}
		forth, back := [2]int{from, to}, [2]int{to, from}
		p.cuts = append(p.cuts, oneOf(r, [][2]int{forth, back}, [][2]int{forth, back}, [][2]int{forth}, [][2]int{back})...)
	}
	return p
}

// replacing returns the plan with another trouble in the place of each old one.
func (p plan) replacing(old, other trouble) plan {
	p.voters = slices.Clone(p.voters)
	for place, t := range p.voters {
		if t == old {
			p.voters[place] = other
		}
	}
	return p
}

func (p plan) begin(w *timedWorld) {
	leader := int(w.leader().id) - 1
	at := func(place int) *machine { return w.members[(leader+place)%len(p.voters)] }
	if slices.Contains(p.voters, blocked) { // nothing can show that fault before the next commits
		for place, t := range p.voters {
			at(place).ill.blocked = t.blocked
		}
		w.runFor(2 * time.Second)
	}
	for place, t := range p.voters {
		m := at(place)
		m.ill = t.illness
		if t.hangs {
			m.hangsUntil = math.MaxUint64
		}
		if t.down {
			m.crash(false)
			m.restartAt = math.MaxUint64
		}
	}
	for _, cut := range p.cuts {
		w.net.cut[[2]uint64{at(cut[0]).id, at(cut[1]).id}] = true
	}
}

const (
	planLasts = 40 * time.Second
	// noticedAfter is when a leader that has lost its quorum has stepped down. An earlier write may succeed by chance.
	noticedAfter = 2 * time.Second
	// laterMax is how much later than without the protections a write may succeed.
	laterMax = 10 * time.Second
)

// successes holds the times, from the start of a plan, at which writes were acknowledged that began after noticedAfter.
type successes struct {
	// puts has the writes that could have needed space, and all also those that could only have freed some.
	puts, all []time.Duration
}

// play runs the plan. Without protections, the members send no reports and have no priorities, so that none is ever
// degraded or hands over.
func (p plan) play(t *testing.T, seed uint64, protections bool) (s successes) {
	t.Helper()
	tune := func(f *Faults) {
		f.Voters, f.EarlyCommit = len(p.voters), seed%2 == 0
		f.RequestTimeout = uint64(timing.Model{}.Request() / f.Moment)
		f.Reports, f.AvoidDegraded = protections, protections && seed%5 > 0
		if protections {
			f.Priority = p.priority
		}
	}
	withTunedWorld(t, seed, tune, func(w *timedWorld) {
		w.pause = 500 * time.Millisecond
		p.begin(w)
		began := w.now
		w.runFor(noticedAfter)
		calls := w.operations
		w.check.onAcknowledged = func(op *operation) {
			if op.number <= calls {
				return
			}
			at := time.Duration(w.now-began) * w.faults.Moment
			s.all = append(s.all, at)
			if !op.restricted {
				s.puts = append(s.puts, at)
			}
		}
		w.runFor(planLasts - noticedAfter)
		w.check.onAcknowledged = nil
	})
	return s
}

// requireNoHarm fails unless each write that succeeds without the protections has a counterpart with them.
//
// Without the rules for space, a member that is low on space works until its disk is full, and then exits. Puts are
// compared with the time after that, because the reserve is not for them. Deletions are compared with the time before.
func (p plan) requireNoHarm(t *testing.T, seed uint64) (protected successes) {
	t.Helper()
	protected = p.play(t, seed, true)
	requireAsOften := func(kind string, with, without []time.Duration) {
		for _, at := range without {
			if at > planLasts-laterMax {
				continue
			}
			next, _ := slices.BinarySearch(with, at-time.Second) // the two runs draw different delays
			require.True(t, next < len(with) && with[next] <= at+laterMax,
				"without the protections a %s succeeds after %v, and with them only after %v; seed %d, %v", kind, at, with, seed, p)
		}
	}
	requireAsOften("put", protected.puts, p.replacing(lowSpace, down).play(t, seed, false).all)
	if slices.Contains(p.voters, lowSpace) {
		requireAsOften("deletion", protected.all, p.replacing(lowSpace, healthy).play(t, seed, false).all)
	}
	return protected
}

func TestProtectionsOnlyHelp(t *testing.T) {
	fullRunOnly(t)
	eachSeed(t, 60, func(seed uint64) {
		randomPlan(rand.New(rand.NewPCG(seed, 3))).requireNoHarm(t, seed)
	})
}

// In each of these plans a majority works, so puts must still succeed in the last 10 T.
func TestProtectionsLeaveAWorkingMajorityAlone(t *testing.T) {
	fullRunOnly(t)
	slow := syncsIn(3 * time.Second)
	fromTwo := [][2]int{{0, 3}, {3, 0}, {0, 4}, {4, 0}}
	five := func(leader, second, third, fourth trouble) []trouble {
		return []trouble{leader, second, third, fourth, healthy}
	}
	for name, p := range map[string]plan{
		"a slow leader and a dead member": {voters: []trouble{slow, healthy, down}},
		"a slow leader and a full member": {voters: []trouble{slow, healthy, lowSpace}},
		"a dead leader and a slow member": {voters: []trouble{down, healthy, slow}},
		"the leader needs a full member":  {voters: five(healthy, healthy, lowSpace, healthy), cuts: fromTwo},
		"the leader needs a hung member":  {voters: five(healthy, healthy, hanging, healthy), cuts: fromTwo},
		"the only successor is slow":      {voters: five(healthy, slow, lowSpace, down), cuts: fromTwo},
		"all quorums need a slow member":  {voters: five(healthy, slow, slow, slow), cuts: fromTwo},
		"a successor has no quorum": {
			voters: five(lowSpace, healthy, healthy, healthy), cuts: [][2]int{{1, 2}, {1, 3}, {1, 4}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, 3, func(seed uint64) {
				puts := p.requireNoHarm(t, seed).puts
				require.NotEmpty(t, puts)
				require.Greater(t, puts[len(puts)-1], planLasts-laterMax)
			})
		})
	}
}

// A put cannot wait for the hung member, so the one that is low on space must take deletions from its reserve.
func TestDeletionsSucceedBesideAHungAndAFullMember(t *testing.T) {
	fullRunOnly(t)
	eachSeed(t, 3, func(seed uint64) {
		require.NotEmpty(t, plan{voters: []trouble{healthy, lowSpace, hanging}}.requireNoHarm(t, seed).all)
	})
}

// An election takes up to two syncs in a row, after the one that was in progress. The bound allows for split votes.
func TestAMajorityOfSlowDisksElectsALeader(t *testing.T) {
	fullRunOnly(t)
	for _, sync := range []time.Duration{1500 * time.Millisecond, 3 * time.Second, 20 * time.Second} {
		slow, slower := syncsIn(sync), syncsIn(2*sync)
		for _, voters := range [][]trouble{
			{down, healthy, slow},
			{down, slow, slow},
			{down, slow, slower},
			{down, down, healthy, healthy, slow},
			{down, hanging, healthy, slow, slower},
			{down, slow, slow, slow, slow},
		} {
			p := plan{voters: voters}
			t.Run(p.String(), func(t *testing.T) {
				eachSeed(t, 2, func(seed uint64) {
					withTunedWorld(t, seed, func(f *Faults) { f.Voters = len(voters) }, func(w *timedWorld) {
						w.pause = 500 * time.Millisecond
						old := w.leader()
						p.begin(w)
						for waited := time.Duration(0); w.leader() == old; waited += time.Second {
							require.Less(t, waited, laterMax+10*sync, "no leader is elected")
							w.runFor(time.Second)
						}
						leaders := len(w.check.leaders)
						w.runFor(laterMax + 2*sync)
						require.Len(t, w.check.leaders, leaders, "the leader does not stay")
						require.Equal(t, w.leader().id, w.leader().raft.Status().Leader)
					})
				})
			})
		}
	}
}
