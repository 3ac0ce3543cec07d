package robustness

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/holdfastdb/holdfast/tests/relay"
)

const (
	cutShortest = 500 * time.Millisecond
	cutLongest  = 5 * time.Second
)

// cut cuts links for a while: half of the time as a network that drops packets, else as one that refuses. The rest goes
// on meanwhile; without are the processes that need not.
func (r *run) cut(t *testing.T, rng *rand.Rand, links []relay.Link, without ...string) {
	t.Helper()
	mode := relay.Held
	if rng.IntN(2) == 0 {
		mode = relay.Refused
	}
	r.cutAs(t, rng, mode, links, without...)
}

func (r *run) cutAs(t *testing.T, rng *rand.Rand, mode relay.Mode, links []relay.Link, without ...string) {
	t.Helper()
	how := map[relay.Mode]string{relay.Held: "held", relay.Refused: "refused"}[mode]
	d := duration(rng, cutShortest, cutLongest)
	t.Logf("  %s for %v: %v", how, d.Round(time.Millisecond), links)
	defer r.network.Heal()
	r.network.Set(mode, links...)
	at := r.Now()
	// Shorter ones may end before they are found out.
	if d > (cutShortest+cutLongest)/2 {
		r.progress(t, "while it is cut", without...)
		t.Logf("  after %v all went on without it", (r.Now() - at).Round(time.Millisecond))
	}
	r.last(t, d-(r.Now()-at))
}

// isolateLeader cuts the leader off from the other nodes alone: the rest may still ask it.
func isolateLeader(t *testing.T, r *run, rng *rand.Rand) {
	name := r.leader(t).name
	r.cut(t, rng, between([]string{name}, r.names()), name)
}

// deafLeader lets the leader speak and hears nothing back.
func deafLeader(t *testing.T, r *run, rng *rand.Rand) {
	name := r.leader(t).name
	r.cutAs(t, rng, relay.Held, oneWay(r.others(name), []string{name}), name)
}

// muteLeader lets the leader hear and say nothing.
func muteLeader(t *testing.T, r *run, rng *rand.Rand) {
	name := r.leader(t).name
	r.cutAs(t, rng, relay.Held, oneWay([]string{name}, r.others(name)), name)
}

// briefLinkFault injects a generated link fault, often for less time than its detection takes.
// TestAvailability checks what must keep working during a longer one.
func briefLinkFault(t *testing.T, r *run, rng *rand.Rand) {
	kind, _, _ := strings.Cut(r.Name, "-")
	f, d := pick(rng, newCatalog(kind).within(kind, config{}.with(t, "plain")).links), duration(rng, cutShortest, cutLongest)
	t.Logf("  %s for %v", f.name(), d.Round(time.Millisecond))
	broken := &outage{system: r.system}
	defer broken.heal()
	f.begin(t, broken, rng)
	r.last(t, d)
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
