package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
)

// A run with automatic membership has faults for autoTicks, and must then be complete within autoHealTicks.
const autoTicks, autoHealTicks, autoSeeds = 150, 800, 100

// brokenRule is an assumption of package automember that a run violates on purpose.
type brokenRule int

const (
	allRulesHold brokenRule = iota
	dirIDSurvivesWipe
	silenceIsDeath
)

// checkChange compares a decision with the true state of the member that it concerns.
func (f *fleet) checkChange(d automember.Decision, list *member.List, began uint64) {
	m, _ := list.Get(d.Member.GetMemberId())
	h := f.holder(m.ID)
	if d.Kind == member.Update && f.broken == allRulesHold && f.at(m.PeerURLs[0]) == nil && !f.refuses(m.PeerURLs[0]) {
		f.fail("member %d (%s) is moved although its old address is only silent", m.ID, m.Name)
	}
	if d.Kind != member.Remove || m.Learner || h == nil || h.damaged || f.size == 0 {
		return
	}
	claimed := f.find(func(o *host) bool { return o != h && o.name == m.Name }) != nil
	if left := h.lastDown >= began || h.url != m.PeerURLs[0]; !claimed || !left {
		f.fail("voter %d (%s) is removed although it has its data and is at most unreachable", m.ID, m.Name)
	}
}

// checkList checks the committed member list.
func (f *fleet) checkList() {
	var names []string
	for _, m := range f.list().Members() {
		switch {
		case m.Name == "":
		case slices.Contains(names, m.Name):
			f.fail("two members have the name %s", m.Name)
		case f.size != 0 && !m.Learner && !slices.Contains(f.names(f.size), m.Name):
			f.fail("%s votes after a resize to %d", m.Name, f.size)
		}
		names = append(names, m.Name)
	}
}

// complete reports whether every name is a working voter at its host's URL.
func (f *fleet) complete() bool {
	members := f.list().Members()
	return len(members) == votersMax && !slices.ContainsFunc(members, func(m member.Member) bool {
		h := f.holder(m.ID)
		return m.Learner || h == nil || h.damaged || h.url != m.PeerURLs[0]
	}) && f.live()
}

// stranded reports whether a member lost its data at an address that the list does not have yet. Its old address is
// silent, so only an operator may remove it.
func (f *fleet) stranded() bool {
	return slices.ContainsFunc(f.list().Members(), func(m member.Member) bool {
		return !m.Learner && f.holder(m.ID) == nil && f.at(m.PeerURLs[0]) == nil
	})
}

func (f *fleet) play() {
	reckless, every := f.rng.IntN(4) == 0, oneOf(f.rng, 8, 25, 60)
	for f.now < autoTicks*tickMoments {
		if f.advance(); f.rng.IntN(every) == 0 {
			f.disturb(reckless)
		}
	}
	f.heal()
	clear(f.cut)
	f.wanted = votersMax
	for _, h := range f.hosts {
		h.downUntil = 0
	}
	for deadline := f.now + autoHealTicks*tickMoments; f.now < deadline && !f.complete(); {
		f.advance()
	}
	switch {
	case f.complete():
		f.check.agree()
		f.count["recovered"]++
	case f.recoverable(nil) && !f.stranded():
		f.fail("the cluster has a quorum with data, and does not repair itself: %+v on %v", f.list().Members(), f.hosts)
	default:
		f.count["left to the operator"]++
	}
}

// simulateAuto is one run of a seed. It adds what happened to count.
func simulateAuto(seed uint64, broken brokenRule, count map[string]int) (digest uint64, failure string) {
	defer randomness(seed, false)()
	faults := randomFaults(rand.New(rand.NewPCG(seed, 1)))
	faults.Clients, faults.DelayMax, faults.Every = 1, min(faults.DelayMax, 10), 2*faults.Every
	f := newFleet(seed, faults, broken, count)
	defer func() {
		for _, h := range append(f.hosts, f.operator) {
			h.kill()
		}
		p := recover()
		if v, ok := p.(violation); ok {
			failure = f.trace.String() + v.text
		} else if p != nil {
			panic(fmt.Sprintf("seed %d: %v", seed, p))
		}
	}()
	f.play()
	return f.trace.digest, ""
}

// TestAutoMembership starts empty hosts that decide with package automember, and wipes, damages, duplicates, moves,
// isolates and kills them between any two steps, while an operator resizes the cluster. All checks of TestSimulation
// apply too. The time limit starts to apply after autoSeeds, so a slow machine checks the same coverage.
func TestAutoMembership(t *testing.T) {
	fullRunOnly(t)
	seeds, duration := bounds()
	if *seedsFlag == 0 && *durationFlag == 0 {
		seeds = autoSeeds
	}
	first, count, n := firstSeed(t), map[string]int{}, 0
	for start := time.Now(); n < seeds && (n < autoSeeds || time.Since(start) < duration); n++ {
		if _, failure := simulateAuto(first+uint64(n), allRulesHold, count); failure != "" {
			t.Fatalf("%s\nrun it again with -run TestAutoMembership -seed %d -seeds 1", failure, first+uint64(n))
		}
	}
	t.Logf("%d seeds from %d: %v", n, first, count)
	if n < autoSeeds {
		t.Logf("-seeds is below %d, so the coverage of rare events is not checked", autoSeeds)
		return
	}
	require.Greater(t, count["recovered"], n*2/3)
	for _, event := range []string{
		"left to the operator", "set aside", "its join was abandoned", "its database is damaged", "its peer URLs have changed",
		"it is gone, and a process without its data has its name", "a resize does not list it", "a resize reinstates the name m5",
	} {
		require.Positive(t, count[event], event)
	}
}

func TestAutoSameSeedSameRun(t *testing.T) {
	fullRunOnly(t)
	seed := firstSeed(t)
	first, _ := simulateAuto(seed, allRulesHold, map[string]int{})
	again, _ := simulateAuto(seed, allRulesHold, map[string]int{})
	require.Equal(t, first, again)
}

func TestAutoMutations(t *testing.T) {
	fullRunOnly(t)
	for rule, want := range map[brokenRule]string{dirIDSurvivesWipe: "a second data directory", silenceIsDeath: "at most unreachable"} {
		var failure string
		for seed := uint64(1); failure == "" && seed <= 10*autoSeeds; seed++ {
			_, failure = simulateAuto(seed, rule, map[string]int{})
		}
		require.Contains(t, failure, want)
	}
}
