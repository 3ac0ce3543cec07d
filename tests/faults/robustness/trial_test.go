package robustness

import (
	"context"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const (
	// lightLoad slows the workload down so that many clusters can share a CPU.
	lightLoad = 25
	// faultTime is the least duration of a fault. It exceeds probeTTL and the services' failure detection.
	faultTime = 5 * time.Second
	// simulatedFaultsTime is the least total duration of a generated cluster's scenarios in simulated time.
	simulatedFaultsTime = 2 * time.Minute
	// usualActionTime is what playAll expects an action or a disaster to add to that duration. Most take longer.
	usualActionTime = 11 * time.Second
)

// trial is a configured cluster with a light workload and a monitor. A restore replaces the run and the
// monitor, because it begins a new history.
type trial struct {
	*run
	*setup
	rng     *rand.Rand
	catalog catalog
	outage  *outage
	monitor *monitor
	backup  *backup
	web     *http.Client

	// faultShare is how long, in the monitor's time, the next fault must last for the scenarios to reach their total duration.
	faultShare time.Duration

	stopWriters, stopReaders func()
	// ended is set while the clients are stopped, and their history has been checked.
	ended bool

	reporting sync.Mutex
	current   string          // the name of the latest scenario
	reported  map[string]bool // during that scenario
	// staged is set by a test of the checks themselves. Violations then only appear in reported.
	staged bool
}

func startTrial(t *testing.T, kind string, c config, seed uint64) *trial {
	t.Helper()
	x := &trial{
		setup: startConfigured(t, kind, c, seed), rng: rand.New(rand.NewPCG(seed, 0)), catalog: newCatalog(kind).within(kind, c),
		current: "the start", reported: map[string]bool{},
	}
	s := x.setup.system
	t.Logf("%s started; the latest release on %v", timestamp(), x.released)
	if c.on("auth") {
		s.addUsers(t)
	}
	if c.on("balancer") {
		s.startBalancer(t)
	}
	x.outage, x.web = &outage{system: s}, s.webClient(t)
	x.backup = startBackup(t, s, framework.Program(t, "holdfast"), c.on("backup"))
	x.startClients(t)
	t.Cleanup(func() {
		x.outage.heal()
		x.monitor.stop()
		x.stopWriters()
		x.stopReaders()
		if t.Failed() {
			x.save(t)
		}
	})
	return x
}

// startClients adds the members that do not vote, and begins a history. The cluster must be at revision 1.
func (x *trial) startClients(t *testing.T) {
	t.Helper()
	x.run, x.ended = startRun(t, x.outage.system, x.rng.Uint64()), false
	for _, name := range x.nonvoters {
		x.admit(t, name)
	}
	x.slowdown, x.uncompacted = lightLoad, !x.config.on("compaction")
	if x.config.on("compression") { // values then shrink only against each other
		x.Padding = incompressible(0, 200)
	}
	x.troubles = []trouble{{until: never}} // there is no quiet period, so only goneTimeout bounds late expiries
	x.stopWriters, x.stopReaders = x.begin(t, func(ctx context.Context, t *testing.T) { x.monitor = startMonitor(ctx, t, x) })
	for _, name := range x.Processes() {
		x.monitor.addProbe(t, name, x.standalone() || kindOf(name) == "proxy")
	}
	x.monitor.observe(recent)
	x.monitor.awaitCrossChecks(0)
}

// checkHistory stops the clients, and checks their record and the backup, unless that has been done.
func (x *trial) checkHistory(t *testing.T) {
	t.Helper()
	if x.ended {
		return
	}
	if x.config.on("simulated") { // real processes would take minutes
		x.checkStatus(t)
	}
	x.monitor.awaitCrossChecks(x.monitor.time())
	x.ended = true
	x.monitor.stop()
	x.monitor.logCrossChecks(t)
	t.Logf("the monitor counted %v of %v", (x.monitor.counted * x.scale).Round(tick), x.Now().Round(tick))
	x.finish(t, x.stopWriters, x.stopReaders)
	x.backup.verify(t, x.outage.system)
	x.checkTopology(t)
}

// violation fails the test and lets it continue. Texts that are equal up to a colon are printed once.
func (x *trial) violation(t *testing.T, text string) {
	x.reporting.Lock()
	defer x.reporting.Unlock()
	summary, _, _ := strings.Cut(text, ":")
	if x.reported[summary] {
		return
	}
	x.reported[summary] = true
	if x.staged {
		t.Logf("%s staged violation in %s: %s", timestamp(), x.current, text)
		return
	}
	if x.oracle() && etcdDiffers(x.current, summary) {
		t.Logf("KNOWN WEAKNESS of etcd in %s: %s", x.current, text)
		return
	}
	if x.config.on("simulated") && !t.Failed() {
		sim.SaveGoroutines(t)
	}
	t.Errorf("%s VIOLATION in %s: %s", timestamp(), x.current, text)
}

// etcdDiffers reports whether a violation is one of etcd's that README.md lists.
func etcdDiffers(scenario, summary string) bool {
	return strings.Contains(summary, "from before auth was enabled") || strings.Contains(summary, "as a learner") ||
		strings.Contains(scenario, "stalled:") && strings.HasSuffix(summary, impairedBound.String())
}

// timestamp returns the time of day, for comparison with the processes' logs.
func timestamp() string { return time.Now().Format("15:04:05.000") }

// playAll plays the scenarios in order. It lengthens the faults, or adds one, so that all scenarios together last for at
// least the given time, without the repairs between them.
func (x *trial) playAll(t *testing.T, scenarios []scenario, least time.Duration) {
	t.Helper()
	var total time.Duration
	for i, s := range scenarios {
		faults, missing := time.Duration(1), least-total
		for _, later := range scenarios[i+1:] {
			if later.isFault() {
				faults++
			} else {
				missing -= usualActionTime
			}
		}
		x.faultShare = missing / faults / x.scale
		total += x.play(t, s)
	}
	if total < least {
		x.faultShare = (least - total) / x.scale
		total += x.play(t, overlap(pick(x.rng, x.catalog.processes)))
	}
	t.Logf("the scenarios lasted %v", total.Round(time.Second))
}

// play runs a scenario, repairs the cluster and waits until it works again. It returns the scenario's duration.
func (x *trial) play(t *testing.T, s scenario) (lasted time.Duration) {
	t.Helper()
	if x.ended && !s.disaster {
		restore(t, x, []string{"new-token", "auth-on", "none"})
	}
	t.Logf("%s %s", timestamp(), s.name)
	x.reporting.Lock()
	x.current, x.reported = s.name, map[string]bool{}
	x.reporting.Unlock()
	began := time.Now()
	s.play(t, x)
	if lasted = time.Since(began); !x.ended {
		x.repair(t)
		x.progress(t, "after "+s.name)
	}
	return lasted
}

// hold keeps the current state until the monitor has judged it.
func (x *trial) hold() { x.monitor.observe(faultTime) }

// repair ends the outage. Any other process that has exited fails the test.
func (x *trial) repair(t *testing.T) {
	t.Helper()
	t.Logf("  %s repair", timestamp())
	x.outage.heal()
	x.StartAll(t, x.outage.stopped...)
	x.outage.stopped = nil
	x.monitor.observe(2 * probeEvery)
	require.Empty(t, except(x.Processes(), x.Running()...), "VIOLATION in %s: processes have exited", x.current)
}
