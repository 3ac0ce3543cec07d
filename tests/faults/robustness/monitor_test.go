package robustness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	// tick is one step of the monitor's time. It takes as many times longer as the election timeout has seconds.
	tick = 200 * time.Millisecond
	// The machine has stalled if a tick takes stalledTick, or a server waits for a CPU for stalledShare of the
	// time. The servers' own timeouts then expire, so the bounds start again and a lost lease is excused.
	stalledTick  = 3 * tick
	stalledShare = 0.7
)

// monitor is the availability oracle. At each tick it compares what the probes experience with what the
// situation allows, and reports the differences that outlast their bounds.
//
// A tick needs the CPU several times and the disk once, as a write does, but nothing from the cluster. The
// bounds also leave out the time in which a server waits for a CPU. An overloaded machine therefore
// stretches them, and a stuck cluster does not.
type monitor struct {
	run     *run
	outage  *outage
	starved *starvation
	report  func(text string)
	ctx     context.Context //nolint:containedctx // the lifetime of the probes, which start at any time
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex // also guards the probes
	now    time.Duration
	ticked *sync.Cond
	// counted is the time that counts towards the bounds.
	counted time.Duration
	probes  map[string]*probe
	since   map[suspicion]time.Duration
	leader  string
	// leaderSince is when the leader or its term last changed, and leaderSeen when it last said that it leads.
	leaderSince, leaderSeen time.Duration
	term                    uint64
	// lateness is how much longer the latest tick took than on an idle machine.
	lateness time.Duration
	// roundTrip is the longest one between two sites.
	roundTrip time.Duration
	// swapped is set while two members are at each other's address, and so at each other's distance from a caller.
	swapped bool
	// full is set while the quota is being filled, and nothing is expected.
	full bool
	// acknowledged is the highest revision that a probe has written.
	acknowledged int64
	// shown is the highest revision that a probe has received in any way, and ended has the leases whose end one has.
	shown int64
	ended map[int64]bool
	// early is set if followers can commit early in simulated time, and keepsDegraded if no slow member is avoided.
	early, keepsDegraded bool
	// authSince is when authentication was enabled, or never.
	authSince time.Duration
	// authAfter is the last revision before that. A member that was cut off may still deliver changes up to it.
	authAfter int64
	// unfit are voters that need not serve, because they have wrong data or wait at a new address.
	unfit []string
	// learner is a member that does not vote, and has had no data before its start.
	learner string
	leases  map[int64]*keptLease
}

func startMonitor(ctx context.Context, t *testing.T, x *trial) *monitor {
	t.Helper()
	r := x.run
	m := &monitor{
		run: r, outage: x.outage, starved: x.starved, report: func(text string) { x.violation(t, text) },
		now: recent, acknowledged: 1,
		probes: map[string]*probe{}, leases: map[int64]*keptLease{}, ended: map[int64]bool{},
		early: x.config.commitsEarly() && x.config.on("simulated"), keepsDegraded: x.config.on("keep-degraded"),
	}
	_, m.roundTrip = x.config.roundTrips()
	m.ticked = sync.NewCond(&m.mu)
	m.ctx, m.cancel = context.WithCancel(ctx)
	file, err := os.Create(filepath.Join(r.Data, "tick"))
	require.NoError(t, err)
	m.running.Go(func() {
		defer file.Close()
		for stopped := false; !stopped; {
			begun := time.Now()
			awaitTick(r.scale)
			_, err := file.WriteAt([]byte{0}, 0)
			if err := errors.Join(err, file.Sync()); err != nil {
				t.Error(err)
			}
			stopped = m.ctx.Err() != nil
			m.step(time.Since(begun) - tick*r.scale)
		}
	})
	return m
}

func (m *monitor) stop() {
	m.cancel()
	m.running.Wait()
}

func (m *monitor) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// situation returns the current situation. m.mu must be held.
func (m *monitor) situation() situation {
	voters, running := m.run.names(), m.outage.awake()
	idle := append(except(ofKind(running, "node"), slices.Concat(voters, m.run.nonvoters, []string{m.learner})...), m.unfit...)
	written := func(p *probe) bool { return m.now-p.written < recent }
	return situation{
		standalone: m.run.standalone(), voters: voters, learner: m.learner, nonvoters: m.run.nonvoters,
		leader: m.leader,
		up:     except(running, idle...), links: m.outage.qualities(),
		hung: m.outage.hungDisks(), keepsDegraded: m.keepsDegraded,
		unwritten: !slices.ContainsFunc(slices.Collect(maps.Values(m.probes)), written),
	}
}

// step advances the time by one tick.
func (m *monitor) step(lateness time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.ticked.Broadcast()
	previous, starved := m.counted, m.starved.current()
	stalled := tick+lateness/m.run.scale > stalledTick || starved > stalledShare
	m.lateness = lateness
	m.now, m.counted = m.now+tick, m.counted+time.Duration((1-starved)*float64(tick))
	s, running, before := m.situation(), m.outage.awake(), m.since
	m.since = map[suspicion]time.Duration{}
	judge := func(list []suspicion, details func() string) {
		for _, found := range list {
			since, known := before[found]
			if !known {
				since = m.counted
			}
			if m.since[found] = since; previous-since < found.bound && m.counted-since >= found.bound {
				m.report(fmt.Sprintf("%s %s for %v: %s; %s leads", found.process, found.text, found.bound, details(), m.leader))
			}
		}
	}
	for name, p := range m.probes {
		if stalled || s.reach(name) != intact {
			p.excused = m.now
		}
		if stalled || m.full || !slices.Contains(running, name) {
			continue
		}
		e := p.experience()
		judge(s.suspicions(name, e), func() string { return fmt.Sprintf("%+v; last errors %v", e, p.failures) })
	}
	if !stalled && !m.full && len(m.probes) > 0 {
		judge(s.clusterSuspicions(), func() string { return fmt.Sprintf("the disks of %v hang", s.hung) })
	}
}

// await waits until done, which runs with m.mu held, returns true at a tick. It returns false if the monitor stops.
func (m *monitor) await(done func() bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.ctx.Err() == nil && !done() {
		m.ticked.Wait()
	}
	return m.ctx.Err() == nil
}

func (m *monitor) time() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.now
}

// sleep waits for d of the monitor's time. It returns false if the monitor stops.
func (m *monitor) sleep(d time.Duration) bool {
	until := m.time() + d
	return m.await(func() bool { return m.now >= until })
}

// observe waits for d, and then until each suspicion of that moment has been cleared or reported.
func (m *monitor) observe(d time.Duration) {
	m.sleep(d)
	var open map[suspicion]time.Duration
	m.locked(func() { open = maps.Clone(m.since) })
	m.await(func() bool {
		maps.DeleteFunc(open, func(s suspicion, since time.Duration) bool { return m.since[s] != since || m.counted-since >= s.bound })
		return len(open) == 0
	})
}
