package robustness

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

const (
	cutShortest = 500 * time.Millisecond
	cutLongest  = 5 * time.Second
)

// survived returns a fault that injects one of the generated ones that match the patterns. The clients must make
// progress while it lasts.
func survived(patterns ...string) func(*testing.T, *run, *rand.Rand) {
	return func(t *testing.T, r *run, rng *rand.Rand) { r.inject(t, rng, true, patterns) }
}

// endured is like survived, but the clients need to make progress only afterwards.
func endured(patterns ...string) func(*testing.T, *run, *rand.Rand) {
	return func(t *testing.T, r *run, rng *rand.Rand) { r.inject(t, rng, false, patterns) }
}

// inject injects a generated fault, often for less time than its detection takes. TestAvailability has the longer ones.
func (r *run) inject(t *testing.T, rng *rand.Rand, survives bool, patterns []string) {
	t.Helper()
	kind, _, _ := strings.Cut(r.Name, "-")
	possible := newCatalog(kind).within(kind, config{}.with(t, "plain"))
	var faults []scenario
	for _, pattern := range patterns {
		faults = append(faults, slices.DeleteFunc(possible.matching(pattern), func(s scenario) bool { return s.conditions == nil })...)
	}
	f, broken := pick(rng, faults), &outage{system: r.system}
	defer broken.heal()
	for _, c := range f.conditions {
		c.begin(t, broken, rng)
	}
	if len(broken.stopped) > 0 {
		r.stayAway(t, rng, survives, broken.stopped...)
		return
	}
	d, begun := duration(rng, cutShortest, cutLongest), r.Now()
	t.Logf("  %s for %v", f.name, d.Round(time.Millisecond))
	if survives && d > (cutShortest+cutLongest)/2 { // a shorter cut may end before it is detected
		r.progress(t, "during "+f.name, broken.firstLeader)
	}
	r.last(t, d-(r.Now()-begun))
}

// killAndCut kills one process while another is cut off.
func killAndCut(t *testing.T, r *run, rng *rand.Rand) {
	killed, cut := pickTwo(rng, r.Processes())
	done := make(chan struct{})
	links := between([]string{cut}, r.others(cut))
	mode := pick(rng, []relay.Mode{relay.Held, relay.Refused})
	d := duration(rng, cutShortest, cutLongest)
	t.Logf("  for %v, mode %d: %v", d.Round(time.Millisecond), mode, links)
	r.network.Set(mode, links...)
	timer := time.AfterFunc(d, func() {
		r.network.Heal()
		close(done)
	})
	defer timer.Stop()
	r.away(t, rng, false, killed)
	<-done
}
