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
	// tick is one step of the monitor's time.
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
	report  func(text string)
	ctx     context.Context //nolint:containedctx // the lifetime of the probes, which start at any time
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex // also guards the probes
	now    time.Duration
	ticked *sync.Cond
	// counted is the time that counts towards the bounds, and starved the share of a tick that does not.
	counted time.Duration
	starved float64
	probes  map[string]*probe
	since   map[suspicion]time.Duration
	leader  string
	term    uint64
	// acknowledged is the highest revision that a probe has written.
	acknowledged int64
	// authSince is when authentication was enabled, or never.
	authSince time.Duration
	// unfit is a voter with wrong data, which need not serve.
	unfit string
	// learner is a member that does not vote, and has had no data before its start.
	learner string
	leases  map[int64]*keptLease
}

func startMonitor(ctx context.Context, t *testing.T, r *run, o *outage, report func(string)) *monitor {
	t.Helper()
	m := &monitor{
		run: r, outage: o, report: report, now: recent, acknowledged: 1,
		probes: map[string]*probe{}, leases: map[int64]*keptLease{},
	}
	m.ticked = sync.NewCond(&m.mu)
	m.ctx, m.cancel = context.WithCancel(ctx)
	file, err := os.Create(filepath.Join(r.Data, "tick"))
	require.NoError(t, err)
	m.running.Go(func() {
		defer file.Close()
		for stopped := false; !stopped; {
			begun := time.Now()
			awaitTick()
			_, err := file.WriteAt([]byte{0}, 0)
			if err := errors.Join(err, file.Sync()); err != nil {
				t.Error(err)
			}
			stopped = m.ctx.Err() != nil
			m.step(time.Since(begun) > stalledTick)
		}
	})
	m.running.Go(func() { m.watchCPU(t) })
	return m
}

// watchCPU keeps m.starved current.
func (m *monitor) watchCPU(t *testing.T) {
	var s starvation
	for last := time.Now(); m.sleep(probeEvery); last = time.Now() {
		var pids []int
		for _, name := range m.run.Running() {
			pids = append(pids, m.run.PID(t, name))
		}
		share := float64(s.measure(pids)) / float64(time.Since(last))
		m.locked(func() { m.starved = min(share, 1) })
	}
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
	voters, running := m.run.names(), m.run.Running()
	idle := append(except(ofKind(running, "node"), append(voters, m.learner)...), m.unfit)
	return situation{
		standalone: m.run.standalone(), voters: voters, learner: m.learner, leader: m.leader,
		up: except(running, idle...), links: m.outage.qualities(),
	}
}

// step advances the time by one tick.
func (m *monitor) step(stalled bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.ticked.Broadcast()
	previous := m.counted
	stalled = stalled || m.starved > stalledShare
	m.now, m.counted = m.now+tick, m.counted+time.Duration((1-m.starved)*float64(tick))
	s, running, before := m.situation(), m.run.Running(), m.since
	m.since = map[suspicion]time.Duration{}
	for name, p := range m.probes {
		if stalled || s.reach(name) != intact {
			p.excused = m.now
		}
		if stalled || !slices.Contains(running, name) {
			continue
		}
		e := p.experience()
		for _, found := range s.suspicions(name, e) {
			since, known := before[found]
			if !known {
				since = m.counted
			}
			if m.since[found] = since; previous-since < found.bound && m.counted-since >= found.bound {
				m.report(fmt.Sprintf("%s %s for %v: %+v; last errors %v; %s leads", name, found.text, found.bound, e, p.failures, m.leader))
			}
		}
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
