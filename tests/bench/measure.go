package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/impair"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// steps runs alongside a row's load. It opens and shuts the stage around each interval to be
// measured.
type steps func(ctx context.Context, st *stage) error

// stage holds the environment of a row's steps and collects their observations.
type stage struct {
	settings

	system    string
	meter     *meter
	nodes     nodes
	endpoints []string // all of the system's, whichever the row's clients use
	away      string   // the node that no client uses; empty if there is none
	installed func(name string) int
	profiles  map[string]string // address of each process to profile
	databases []string          // the nodes' database files
	title     string            // name of this run, for file names
	sample    func() (sample, error)
	spans     []span
	gaps      []time.Duration // one per failover

	target    *target
	fresh     func() error                       // resets peak memory; nil if peaks count from startup
	held      func(name string) (usage, error)   // memory of one node, or of all processes
	admin     func(name string) *grpc.ClientConn // direct connection to a node
	quietP99  time.Duration                      // baseline p99 of the same load
	bytesEach float64                            // memory growth per item that the load created
	restarted restarted
	backup    backupFigures
	standby   standbyFigures
	command   commandFigures
	large     largeFigures
	stored    storedFigures
	highest   int64  // calls per second; see rising
	owner     string // a lease-service process; empty if the nodes own the leases

	disks map[string]*impair.Disk
	pids  func(names []string) (named, all []int)
	fault faultFigures

	cgroups *cgroups
	volumes []*impair.Volume

	network *relay.Network
	links   linkFigures
	lone    loneFigures
	light   lightFigures
}

// span is the interval between two samples.
type span struct{ before, after sample }

// open starts a measured interval.
func (st *stage) open() error {
	if st.fresh != nil {
		if err := st.fresh(); err != nil {
			return err
		}
	}
	before, err := st.sample()
	if err != nil {
		return err
	}
	st.spans = append(st.spans, span{before: before})
	st.meter.setOpen(true)
	return nil
}

// nodesTime returns the CPU seconds that the consensus nodes used in the measured intervals: in
// total, and without the busiest node.
func (st *stage) nodesTime() (all, followers float64) {
	var most float64
	for name := range st.spans[0].before.nodes {
		var took float64
		for _, s := range st.spans {
			took += s.after.nodes[name] - s.before.nodes[name]
		}
		all, most = all+took, max(most, took)
	}
	return all, all - most
}

// shut ends the measured interval.
func (st *stage) shut() error {
	st.meter.setOpen(false)
	after, err := st.sample()
	st.spans[len(st.spans)-1].after = after
	return err
}

// idleTime is how long processes idle before their memory is read, so that garbage from earlier
// work is not counted as data.
const idleTime = 10 * time.Second

// idleMemory returns the memory of all processes after idleTime.
func (st *stage) idleMemory(ctx context.Context) (usage, error) {
	if err := pause(ctx, idleTime); err != nil {
		return usage{}, err
	}
	return st.held("")
}

// once is the default steps: a warm-up followed by one measured interval.
func once(ctx context.Context, st *stage) error {
	if err := st.warmUp(ctx); err != nil {
		return err
	}
	return st.measureFor(ctx, 0)
}

// warmUp waits for the load's setup and then for -warmup.
func (st *stage) warmUp(ctx context.Context) error {
	if st.meter.started != nil {
		select {
		case <-st.meter.started:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return pause(ctx, st.warmup)
}

// measureFor measures for -seconds, and then until the given number of further operations has completed.
func (st *stage) measureFor(ctx context.Context, further uint64) error {
	if err := st.open(); err != nil {
		return err
	}
	profiled := make(chan error, 1)
	go func() { profiled <- st.profile(ctx) }()
	err := pause(ctx, st.measured)
	if err == nil {
		err = st.meter.awaitMore(ctx, further)
	}
	return errors.Join(err, st.shut(), <-profiled)
}

// measure starts a system, runs a row on it once, and stops it.
func measure(ctx context.Context, s settings, r row, name string, n int, stderr io.Writer) (got result, err error) {
	output := io.Discard
	if s.verbose {
		output = stderr
	}
	if r.firstStart {
		return measureFirstStart(ctx, s, r, name, n, output)
	}
	sys, err := start(ctx, s, r, name, output)
	if err != nil {
		return got, err
	}
	defer func() { err = errors.Join(err, sys.stop(ctx)) }()
	endpoints, away, err := sys.place(ctx, r)
	if err != nil {
		return got, err
	}
	connections := r.connections
	if s.connections > 0 && r.clients > 1 {
		connections = min(s.connections, r.clients)
	}
	target, err := sys.connectAs(ctx, r.identity, endpoints, connections)
	if err != nil {
		return got, err
	}
	defer func() { err = errors.Join(err, target.close()) }()
	target.pauses = name == etcd
	if r.prepare != nil {
		if err := r.prepare(ctx, target); err != nil {
			return got, fmt.Errorf("prepare: %w", err)
		}
	}
	st := &stage{
		settings: s, system: name, meter: &meter{}, nodes: sys.nodes(), away: away, installed: sys.installs.of, owner: sys.owner,
		profiles: sys.profiles, databases: sys.databases(), title: fmt.Sprintf("%s-%s-%d", r.name, name, n),
		sample: func() (sample, error) { return takeSample(s, sys) },
		disks:  sys.rig.disks, pids: sys.pids, network: sys.rig.network, cgroups: sys.cgroups, volumes: sys.rig.volumes,
		endpoints: sys.endpoints,
		target:    target, held: sys.held, admin: func(name string) *grpc.ClientConn { return sys.admins[name] },
	}
	if slices.Contains(s.against, s.bin) { // keeps its profiles apart from those of the current build
		st.title += "@" + filepath.Base(s.bin)
	}
	if r.freshPeak {
		st.fresh = sys.forgetPeaks
	}
	if r.starts {
		st.meter.started = make(chan struct{})
	}
	if err := st.run(ctx, r, target); err != nil {
		return got, err
	}
	got, err = figures(st.meter, st.spans)
	got.GapMs, got.GapMedianMs = gapFigures(st.gaps)
	got.maintenanceFigures(st)
	got.Row, got.System, got.Run, got.Time = r.name, name, n, time.Now().UTC().Truncate(time.Second)
	got.Base, got.sameOnEtcd, got.Connections = r.base, r.sameOnEtcd, connections
	if name == split && err == nil {
		all, followers := st.nodesTime()
		ops := got.OpsPerS * got.Seconds
		got.NodesUsPerOp, got.FollowersUsPerOp = all*1e6/ops, followers*1e6/ops
	}
	return got, err
}

// run applies the row's load until the row's steps finish.
func (st *stage) run(ctx context.Context, r row, target *target) error {
	loading, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { watchCommits(loading, st.databases, st.meter) })
	defer watching.Wait()
	defer cancel(nil)
	done := make(chan error, 1)
	go func() {
		err := r.load(loading, target, r.clients, st.meter)
		cancel(err) // an error ends the steps early
		done <- err
	}()
	steps := r.steps
	if steps == nil {
		steps = once
	}
	err := steps(loading, st)
	cancel(nil)
	loaded := <-done
	if errors.Is(loaded, errAllDone) {
		loaded = nil
	}
	return errors.Join(loaded, err)
}

// sample is a snapshot of resource usage.
type sample struct {
	at            time.Time
	servers, load usage
	nodes         map[string]float64 // CPU seconds of each consensus node
	busySeconds   float64            // total use of the servers' CPU by any program; 0 if not pinned
	relayedBytes  int64
	volumes       []impair.Writes
}

func takeSample(s settings, sys *running) (now sample, err error) {
	now.at, now.relayedBytes = time.Now(), sys.rig.network.Carried()
	if now.servers, err = sys.usage(); err != nil {
		return now, err
	}
	if now.volumes, err = volumeWrites(sys.rig.volumes); err != nil {
		return now, err
	}
	if now.nodes, err = sys.nodesTime(); err != nil {
		return now, err
	}
	if now.load, err = usageOf(os.Getpid()); err != nil {
		return now, err
	}
	if s.pin {
		now.busySeconds, err = busySeconds(s.serverCPU)
	}
	return now, err
}

// pause sleeps for d. It returns the context's cause if ctx is done first.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// figures computes the result from the measurements. It returns an error if no operation completed.
func figures(m *meter, spans []span) (result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var seconds, servers, load, busy, peak, written, relayed float64
	for _, s := range spans {
		seconds += s.after.at.Sub(s.before.at).Seconds()
		servers += s.after.servers.cpuSeconds - s.before.servers.cpuSeconds
		load += s.after.load.cpuSeconds - s.before.load.cpuSeconds
		busy += s.after.busySeconds - s.before.busySeconds
		written += float64(s.after.servers.writtenBytes - s.before.servers.writtenBytes)
		relayed += float64(s.after.relayedBytes - s.before.relayedBytes)
		peak = max(peak, float64(s.after.servers.peakBytes))
	}
	ops := float64(m.latencies.total + m.reads)
	if ops == 0 {
		return result{}, fmt.Errorf("nothing completed in %.1f s", seconds)
	}
	r := result{
		OpsPerS: ops / seconds, P50Ms: milliseconds(m.latencies.quantile(0.5)), P99Ms: milliseconds(m.latencies.quantile(0.99)),
		CPUUsPerOp: servers * 1e6 / ops, RSSMB: peak / 1e6, ServerCPU: servers / seconds, LoadCPU: load / seconds,
		OthersCPU: max(0, busy-servers) / seconds, Seconds: seconds,
		CommitP99Ms: milliseconds(m.inCommits.quantile(0.99)), LoginsPerS: float64(m.logins) / seconds,
	}
	r.DiskBytesPerOp, r.PeerBytesPerOp = written/ops, relayed/ops
	r.volumeFigures = volumeFiguresOf(spans)
	r.AnonymousMB = float64(spans[len(spans)-1].after.servers.anonymousBytes) / 1e6
	r.WatchP99Ms, r.ListsPerS = milliseconds(m.deliveries.quantile(0.99)), float64(m.lists)/seconds
	for _, h := range m.atEndpoint {
		r.EndpointP50Ms = append(r.EndpointP50Ms, milliseconds(h.quantile(0.5)))
		r.EndpointP99Ms = append(r.EndpointP99Ms, milliseconds(h.quantile(0.99)))
	}
	return r, nil
}

// gapFigures returns the longest and the median gap, or zeros if there are none.
func gapFigures(gaps []time.Duration) (longest, median float64) {
	if len(gaps) == 0 {
		return 0, 0
	}
	values := make([]float64, len(gaps))
	for i, gap := range gaps {
		values[i] = milliseconds(gap)
	}
	s := spreadOf(values)
	return s.most, s.median
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
