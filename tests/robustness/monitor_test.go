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

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	// tick is one step of the monitor's time.
	tick = 200 * time.Millisecond
	// stalledTick is the real duration of a tick from which the machine may be to blame for a lost lease.
	stalledTick = 3 * tick
)

// monitor is the availability oracle. At each tick it compares what the probes experience with what the
// situation allows, and reports the differences that outlast their bounds.
//
// A tick needs the CPU several times and the disk once, as a write does, but nothing from the cluster. An
// overloaded machine therefore stretches the bounds, and a stuck cluster does not.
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
	probes map[string]*probe
	since  map[suspicion]time.Duration
	leader string
	term   uint64
	// acknowledged is the highest revision that a probe has written.
	acknowledged int64
	// authSince is when authentication was enabled, or never.
	authSince time.Duration
	// unfit is a voter with wrong data, which need not serve.
	unfit  string
	leases map[int64]*keptLease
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
			assert.NoError(t, errors.Join(err, file.Sync()))
			stopped = m.ctx.Err() != nil
			m.step(time.Since(begun) > stalledTick)
		}
	})
	return m
}

// awaitTick takes one tick on an idle machine, and longer while goroutines have to wait for a CPU.
func awaitTick() {
	const wakeups = 5
	for range wakeups {
		time.Sleep(tick / wakeups)
	}
}

// withStretchedTimeout is like context.WithTimeout, but counts ticks.
func withStretchedTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for ; timeout > 0 && ctx.Err() == nil; timeout -= tick {
			awaitTick()
		}
	}()
	return ctx, cancel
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
	idle := append(except(ofKind(running, "node"), voters...), m.unfit)
	return situation{
		standalone: m.run.standalone(), voters: voters, leader: m.leader, up: except(running, idle...), links: m.outage.qualities(),
	}
}

// step advances the time by one tick.
func (m *monitor) step(stalled bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.ticked.Broadcast()
	m.now += tick
	s, running, before := m.situation(), m.run.Running(), m.since
	m.since = map[suspicion]time.Duration{}
	for name, p := range m.probes {
		if stalled || s.reach(name) != intact {
			p.excused = m.now
		}
		if !slices.Contains(running, name) {
			continue
		}
		e := p.experience()
		for _, found := range s.suspicions(name, e) {
			since, known := before[found]
			if !known {
				since = m.now
			}
			if m.since[found] = since; m.now-since == found.bound {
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
		maps.DeleteFunc(open, func(s suspicion, since time.Duration) bool { return m.since[s] != since || m.now-since >= s.bound })
		return len(open) == 0
	})
}
