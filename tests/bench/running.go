package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

const (
	startTimeout = 60 * time.Second
	stopGrace    = 10 * time.Second
)

// running is a started system.
type running struct {
	system

	cluster    *runner.Runner
	endpoints  []string // host:port of each
	data       string
	tls        *runner.Credentials         // nil without TLS
	names      []string                    // node names
	admins     map[string]*grpc.ClientConn // direct connection to each node
	installs   *counter
	compresses *counter
	rig        *rig
	cgroups    *cgroups
	profiles   map[string]string // address of each process that serves profiles

	mu   sync.Mutex
	down map[string]bool // processes killed by the benchmark
	past map[string]usage
}

// start starts a system with fresh data and waits until it is ready. The caller must stop it.
func start(ctx context.Context, s settings, r row, name string, output io.Writer) (*running, error) {
	sys, err := systemNamed(name)
	if err != nil {
		return nil, err
	}
	ports, err := runner.FreePorts(ctx, host)
	if err != nil {
		return nil, err
	}
	parent := s.data
	if r.tmpfs {
		parent = s.tmpfs
	}
	data, err := os.MkdirTemp(parent, "holdfast-bench-")
	if err != nil {
		return nil, fmt.Errorf("data: %w", err)
	}
	if r.identity != anonymous {
		if s.tls, err = runner.NewCredentials(filepath.Join(data, "certs")); err != nil {
			return nil, errors.Join(err, os.RemoveAll(data))
		}
	}
	faults, limits := &rig{}, &cgroups{}
	undo := func(err error) error { return errors.Join(err, faults.close(), limits.remove(), os.RemoveAll(data)) }
	layout, err := faults.layOut(ctx, sys, s, r, data, ports)
	if err == nil && r.proxies > 0 {
		err = setProxies(ctx, &layout, r.proxies)
	}
	if err != nil {
		return nil, undo(err)
	}
	var profiles map[string]string
	if s.profileTo != "" {
		if err := os.MkdirAll(s.profileTo, 0o750); err != nil {
			return nil, undo(err)
		}
		profiles = profileLayout(layout)
	}
	if err := pinLayout(s, layout); err != nil {
		return nil, undo(err)
	}
	if err := limits.limit(s, layout); err != nil {
		return nil, undo(err)
	}
	faults.wrap(layout)
	compresses := newCounter(output, "values are compressed")
	up := &running{
		system: sys, rig: faults, cgroups: limits, data: data, tls: s.tls, names: nodeNames()[:r.nodes], admins: map[string]*grpc.ClientConn{},
		installs: newCounter(compresses, sys.installed), compresses: compresses,
		profiles: profiles, down: map[string]bool{}, past: map[string]usage{},
	}
	up.cluster = runner.New(layout, runner.Options{Output: up.installs, Grace: stopGrace})
	for _, client := range layout.Clients {
		_, endpoint, _ := strings.Cut(client, "://")
		up.endpoints = append(up.endpoints, endpoint)
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := up.cluster.Start(ctx); err != nil {
		return nil, undo(err)
	}
	err = up.dialNodes(ports)
	if err == nil && name != etcd && slices.Contains(r.ownArgs, compressFlag) {
		err = up.awaitCompression(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, up.stop(ctx))
	}
	return up, nil
}

// dialNodes connects to each node as root. etcd and standalone members serve clients on the admin port.
func (r *running) dialNodes(ports runner.PortPlan) error {
	asRoot, err := certificateOf(r.tls, "root")
	if err != nil {
		return err
	}
	for _, node := range r.names {
		if r.admins[node], err = dial(net.JoinHostPort(host, strconv.Itoa(ports[node].Admin)), asRoot...); err != nil {
			return err
		}
	}
	return nil
}

// stop kills all processes and deletes their data. A graceful stop of a whole cluster can take longer than the run.
func (r *running) stop(ctx context.Context) error {
	for _, p := range r.cluster.Processes() {
		_ = r.cluster.Kill(ctx, p.Name, os.Kill) // it may be down already; Stop ends any that remain
	}
	var errs []error
	for _, conn := range r.admins {
		if conn != nil {
			errs = append(errs, conn.Close())
		}
	}
	return errors.Join(append(errs, r.cluster.Stop(context.WithoutCancel(ctx)), r.rig.close(), r.cgroups.remove(), os.RemoveAll(r.data))...)
}

// placement selects the endpoints that a row's clients use.
type placement int

const (
	everywhere      placement = iota // all, evenly
	atLeader                         // only the leader's
	besideAMember                    // all except that of one follower, which may be killed
	besideTheLeader                  // all except the leader's
	atSiteOne                        // the first, after its site has become the leader's
	atSiteTwo                        // the second, after the same
)

// place returns the endpoints for a row's clients and the name of the node that they avoid.
// Proxy endpoints belong to no node, so all of them are used.
func (r *running) place(ctx context.Context, row row) (endpoints []string, away string, err error) {
	if row.place == everywhere {
		return r.endpoints, "", nil
	}
	leader, err := r.nodes().leader(ctx, r.names)
	if err != nil {
		return nil, "", err
	}
	if row.place >= atSiteOne {
		site := row.place - atSiteOne
		return r.endpoints[site : site+1], "", moveLeader(ctx, r.nodes(), r.admins[leader], leader, r.names[0])
	}
	endpoints, away = placed(row.place, r.endpoints, r.names, leader, r.direct)
	return endpoints, away, nil
}

func placed(where placement, all, names []string, leader string, direct bool) (endpoints []string, away string) {
	if where == besideAMember {
		away = names[(slices.Index(names, leader)+1)%len(names)]
	}
	if where == besideTheLeader {
		away = leader
	}
	for i, endpoint := range all {
		if !direct || (where == atLeader && names[i] == leader) || (away != "" && names[i] != away) {
			endpoints = append(endpoints, endpoint)
		}
	}
	return endpoints, away
}

// nodes returns the system's members, for use by steps.
func (r *running) nodes() nodes {
	return nodes{
		names: r.names, start: r.startAgain, reset: r.reset,
		kill: func(ctx context.Context, name string) error { return r.end(ctx, name, syscall.SIGKILL) },
		stop: func(ctx context.Context, name string) error { return r.end(ctx, name, syscall.SIGTERM) },
		status: func(ctx context.Context, name string) (*pb.StatusResponse, error) {
			return pb.NewMaintenanceClient(r.admins[name]).Status(ctx, &pb.StatusRequest{})
		},
	}
}

// end saves a process's resource usage, sends it a signal and waits for its exit.
func (r *running) end(ctx context.Context, name string, signal os.Signal) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.cluster.Processes() {
		if p.Name != name {
			continue
		}
		last, err := usageOf(p.PID)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		r.past[name] = r.past[name].followedBy(last)
	}
	r.down[name] = true
	if err := r.cluster.Kill(ctx, name, signal); err != nil {
		return err
	}
	return r.cluster.Wait(ctx, name)
}

// followedBy returns the totals of two runs of one process.
func (u usage) followedBy(next usage) usage {
	return usage{cpuSeconds: u.cpuSeconds + next.cpuSeconds, peakBytes: max(u.peakBytes, next.peakBytes), writtenBytes: u.writtenBytes + next.writtenBytes}
}

// reset deletes the data of a node that is down, and makes it join the existing cluster at its next start.
func (r *running) reset(name string) error {
	r.cluster.Replace(name, func(p *runner.Process) {
		p.Args = slices.Clone(p.Args)
		p.Args[slices.Index(p.Args, "--initial-cluster-state")+1] = "existing"
	})
	return os.RemoveAll(filepath.Join(r.data, name))
}

// startAgain restarts a killed process and waits until it is ready.
func (r *running) startAgain(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, largeTimeout)
	defer cancel()
	if _, err := r.cluster.StartAgain(ctx, name); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.down, name)
	return nil
}

// usage returns the total usage of all processes, including runs before a restart. It returns an
// error if a process exited unexpectedly, because its share would be missing.
func (r *running) usage() (usage, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var sum usage
	for _, p := range r.cluster.Processes() {
		if !p.Running && !r.down[p.Name] {
			return sum, fmt.Errorf("%s has ended", p.Name)
		}
		all := r.past[p.Name]
		if p.Running {
			u, err := usageOf(p.PID)
			if err != nil {
				return sum, fmt.Errorf("%s: %w", p.Name, err)
			}
			all = all.followedBy(u)
			sum.anonymousBytes += u.anonymousBytes
		}
		sum.cpuSeconds += all.cpuSeconds
		sum.peakBytes += all.peakBytes
		sum.writtenBytes += all.writtenBytes
	}
	return sum, nil
}

// held returns the current and peak memory of a process since its last start, or the sum over all
// processes if name is empty.
func (r *running) held(name string) (sum usage, err error) {
	for _, p := range r.cluster.Processes() {
		if !p.Running || name != "" && p.Name != name {
			continue
		}
		u, err := usageOf(p.PID)
		if err != nil {
			return sum, fmt.Errorf("%s: %w", p.Name, err)
		}
		sum.peakBytes += u.peakBytes
		sum.residentBytes += u.residentBytes
	}
	return sum, nil
}

// forgetPeaks resets the peak memory of all processes to their current values.
func (r *running) forgetPeaks() error {
	for _, p := range r.cluster.Processes() {
		if !p.Running {
			continue
		}
		if err := forgetPeak(p.PID); err != nil {
			return fmt.Errorf("%s: %w", p.Name, err)
		}
	}
	return nil
}

// nodesTime returns the CPU time of each consensus node, including runs before a restart.
func (r *running) nodesTime() (map[string]float64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	seconds := map[string]float64{}
	for _, p := range r.cluster.Processes() {
		if !slices.Contains(r.names, p.Name) {
			continue
		}
		seconds[p.Name] += r.past[p.Name].cpuSeconds
		if p.Running {
			u, err := usageOf(p.PID)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", p.Name, err)
			}
			seconds[p.Name] += u.cpuSeconds
		}
	}
	return seconds, nil
}
