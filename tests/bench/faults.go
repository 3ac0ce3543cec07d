package main

import (
	"context"
	"errors"
	"flag"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/balancer"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/impair"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// faultSettings holds the flags of the rows that slow members down.
type faultSettings struct {
	sync, runs, period, distance, steady time.Duration
	lossPercent, thinMbit                float64
}

func (f *faultSettings) declare(set *flag.FlagSet) {
	set.DurationVar(&f.sync, "slow-sync", 200*time.Millisecond, "delay of a slow sync")
	set.DurationVar(&f.runs, "cpu-runs", 50*time.Millisecond, "time for which a starved process runs in each -cpu-period")
	set.DurationVar(&f.period, "cpu-period", 250*time.Millisecond, "period in which a starved process stops and continues")
	set.Float64Var(&f.lossPercent, "loss-percent", 20, "share of the packets that a lossy network drops, in each direction")
	set.DurationVar(&f.distance, "distance", 50*time.Millisecond, "one-way delay between distant members")
	set.Float64Var(&f.thinMbit, "thin-mbit", 8, "bandwidth of a thin link in Mbit/s, in each direction")
	set.DurationVar(&f.steady, "steady-for", 10*time.Minute, "duration of the steady rows")
}

func (f *faultSettings) check() error {
	if min(f.sync, f.runs, f.period-f.runs, f.distance, f.steady) <= 0 || !(f.thinMbit >= 0.001) || !(f.lossPercent > 0 && f.lossPercent <= 100) {
		return errors.New("-slow-sync, -cpu-runs, -distance, -thin-mbit and -steady-for must be positive, " +
			"-cpu-period longer than -cpu-runs, and -loss-percent above 0 and at most 100")
	}
	return nil
}

// rig holds the parts of faults that must be in place before the nodes start.
type rig struct {
	disks      map[string]*impair.Disk
	volumes    []*impair.Volume
	network    *relay.Network
	collector  *grpc.Server // of traces; may be nil
	stopJaeger func() error // may be nil
	dns        io.Closer    // of the load balancer; may be nil
}

// layOut returns the system's layout with the relays and disks that the row needs. The caller closes the rig,
// also after an error.
func (g *rig) layOut(ctx context.Context, sys system, s settings, r row, data string, ports runner.PortPlan) (runner.Layout, error) {
	g.disks, g.network, s.via = map[string]*impair.Disk{}, relay.New(), map[string]int{}
	if r.relayed {
		if err := g.relay(ctx, r, ports, s.via); err != nil {
			return runner.Layout{}, err
		}
	}
	for _, name := range nodeNames() {
		if r.distant {
			g.network.Inject(relay.Fault{To: name, Distance: s.faults.distance})
		}
		if r.slowSyncs {
			disk, err := impair.NewDisk(filepath.Join(data, name+".sock"))
			if err != nil {
				return runner.Layout{}, err
			}
			g.disks[name] = disk
		}
		if r.ownVolumes {
			volume, err := impair.MountVolume(ctx, filepath.Join(data, name))
			if err != nil {
				return runner.Layout{}, err
			}
			g.volumes = append(g.volumes, volume)
			g.disks[name].Slow(cheapSync, 1)
		}
	}
	layout := sys.layout(s, r, data, ports)
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			tier[i].Env = slices.Concat(p.Env, r.memberEnv)
		}
	}
	if r.traced && !slices.Contains(s.against, s.bin) {
		address, err := g.startCollector(ctx, r, s.bin, data)
		if err != nil {
			return layout, err
		}
		exportTraces(layout, address)
	}
	if !sys.balanced {
		return layout, nil
	}
	root, err := framework.Root()
	if err == nil {
		g.dns, err = balancer.Config{Kind: balancer.HAProxy, Root: root, Data: data}.Attach(ctx, &layout)
	}
	return layout, err
}

// relay starts a relay before each process that others dial, and adds its port to via.
func (g *rig) relay(ctx context.Context, r row, ports runner.PortPlan, via map[string]int) (err error) {
	for name, own := range ports {
		port := own.Peer
		if name == "nats" {
			port = own.Client
		}
		if port == 0 {
			continue
		}
		if via[name], err = g.network.Listen(ctx, name, net.JoinHostPort(host, strconv.Itoa(port))); err != nil {
			return err
		}
		for from := range ports {
			if siteOf(from) != siteOf(name) {
				g.network.Inject(relay.Fault{From: from, To: name, Distance: r.roundTrip / 2})
			}
		}
	}
	return nil
}

// wrap puts the nodes on the rig's disks.
func (g *rig) wrap(layout runner.Layout) {
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			if disk := g.disks[p.Name]; disk != nil {
				tier[i].Path, tier[i].Args = disk.Wrap(p.Path, p.Args)
			}
		}
	}
}

func (g *rig) close() (err error) {
	if g.dns != nil {
		err = g.dns.Close()
	}
	if g.collector != nil {
		g.collector.Stop()
	}
	if g.stopJaeger != nil {
		err = errors.Join(err, g.stopJaeger())
	}
	if g.network != nil {
		g.network.Close()
	}
	for _, disk := range g.disks {
		err = errors.Join(err, disk.Close())
	}
	for _, volume := range g.volumes {
		err = errors.Join(err, volume.Close())
	}
	return err
}

// fault impairs the named nodes until ctx is done.
type fault func(ctx context.Context, st *stage, names []string) error

func noFault(context.Context, *stage, []string) error { return nil }

// slowSyncs delays one sync in every oneIn.
func slowSyncs(oneIn int64) fault {
	return func(ctx context.Context, st *stage, names []string) error {
		for _, name := range names {
			st.disks[name].Slow(st.faults.sync, oneIn)
			defer st.disks[name].Slow(0, 1)
		}
		<-ctx.Done()
		return nil
	}
}

// starvedCPU starves the nodes out of phase, as separate machines would.
func starvedCPU(ctx context.Context, st *stage, names []string) error {
	var starving errgroup.Group
	victims, _ := st.pids(names)
	for _, pid := range victims {
		starving.Go(func() error { return impair.Starve(ctx, pid, st.faults.runs, st.faults.period) })
		_ = pause(ctx, st.faults.period/time.Duration(len(victims)))
	}
	return starving.Wait()
}

// lossyNetwork drops -loss-percent of the packets, times the factor.
func lossyNetwork(factor float64) fault {
	return func(ctx context.Context, st *stage, names []string) error {
		victims, all := st.pids(names)
		return impair.LosePackets(ctx, factor*st.faults.lossPercent/100, victims, all)
	}
}

// pids returns the IDs of the named processes, and those of all.
func (r *running) pids(names []string) (named, all []int) {
	for _, p := range r.cluster.Processes() {
		if all = append(all, p.PID); slices.Contains(names, p.Name) {
			named = append(named, p.PID)
		}
	}
	return named, all
}
