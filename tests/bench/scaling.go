package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// proxyCPUPercent is the CPU quota of each proxy in the scaling rows. With eight, the servers' CPU still
// has time for the other processes.
const proxyCPUPercent = 5

func proxyCounts() []int { return []int{1, 2, 4, 8} }

func scalingName(work string, proxies int) string { return fmt.Sprintf("scale-%s-%d", work, proxies) }

// scalingRows returns the rows that show what further proxies add, and what they cost the nodes.
func scalingRows() (all []row) {
	list := resource{"/registry/equal/", 200, pods.bytes}
	for _, n := range proxyCounts() {
		for _, r := range []row{
			{name: "events", about: "events, to 1000 streams per proxy", clients: 1000 * n, load: watchersPerProxy},
			{name: "keepalives", about: "renewals, 100 clients per proxy", clients: 100 * n, load: keepAlives},
			{
				name: "lists", about: "equal lists of 1 MB, 16 clients per proxy", clients: 16 * n,
				prepare: list.create, load: closedLoop(listing(list)),
			},
		} {
			r.about += fmt.Sprintf(", each proxy with %d%% of a CPU", proxyCPUPercent)
			r.steps = saturated(r.clients)
			if r.name == "events" {
				r.steps = lengthened(r.steps)
			}
			all = append(all, r.withProxies(n))
		}
		// A quota would hold back the puts of a single proxy, and larger batches are cheaper for the nodes.
		puts := row{
			name: "puts", about: "250 puts per second, beside 1000 watch streams per proxy", clients: 160, starts: true,
			load: besideWatches(steadyLoop(250, putAnyKey), 1000*n, keyAt),
		}
		all = append(all, puts.withProxies(n))
	}
	return all
}

// writersPerProxy keeps a proxy busy: while one writer's put is on its way, it has the other's events to send. With
// one, the time of the nodes and of the load generator would count against the proxy.
const writersPerProxy = 2

// watchersPerProxy is the load of watchers with keys and writers for each proxy, so that none waits for another.
func watchersPerProxy(ctx context.Context, t *target, clients int, m *meter) error {
	conns := make([][]*grpc.ClientConn, len(t.endpoints)*writersPerProxy) // by writer
	for client := range clients {
		writer := t.endpoint(client)*writersPerProxy + client/len(t.endpoints)%writersPerProxy
		conns[writer] = append(conns[writer], t.conn(client))
	}
	group, ctx := errgroup.WithContext(ctx)
	for writer := range conns {
		group.Go(func() error { return watchersOf(ctx, keyAt(writer), conns[writer], m) })
	}
	return group.Wait()
}

// withProxies returns the scaling row for one kind of work and a number of proxies.
func (r row) withProxies(n int) row {
	if n > 1 {
		r.base = scalingName(r.name, 1)
	}
	r.name = scalingName(r.name, n)
	r.about += fmt.Sprint("; proxies: ", n)
	r.proxies = n
	r.connections = 4 * n
	r.threeOnly = true
	r.onRequest = true
	return r
}

// saturated returns steps that give each proxy its CPU quota once the clients have started, and then measure.
func saturated(clients int) steps {
	return func(ctx context.Context, st *stage) error {
		if err := st.meter.awaitMore(ctx, uint64(2*clients)); err != nil {
			return err
		}
		var names []string
		for i := range st.target.endpoints {
			names = append(names, fmt.Sprint("proxy", i+1))
		}
		proxies, _ := st.pids(names)
		for _, pid := range proxies {
			if err := st.cgroups.limitCPU(st.settings, pid, proxyCPUPercent); err != nil {
				return err
			}
		}
		return once(ctx, st)
	}
}

// lengthened returns steps that measure for at least -event-seconds. A put reaches hundreds of streams, so a short
// run has few puts.
func lengthened(measure steps) steps {
	return func(ctx context.Context, st *stage) error {
		st.measured = max(st.measured, inSeconds(st.eventSeconds))
		return measure(ctx, st)
	}
}

// setProxies replaces the proxies of the split system with n of them.
func setProxies(ctx context.Context, layout *runner.Layout, n int) error {
	plan, err := runner.FreePorts(ctx, host)
	if err != nil {
		return err
	}
	var urls []string
	for _, ports := range plan {
		urls = append(urls, fmt.Sprintf("http://%s:%d", host, ports.Metrics))
	}
	tier := &layout.Tiers[len(layout.Tiers)-1]
	model := (*tier)[0]
	*tier = nil
	layout.Clients = urls[:n]
	for i, url := range layout.Clients {
		p := model
		p.Name = fmt.Sprint("proxy", i+1)
		p.Dir = filepath.Join(filepath.Dir(model.Dir), p.Name)
		p.Ready = url + "/health"
		p.Metrics = url + "/metrics"
		p.Args = append(slices.Clip(model.Args), "--name", p.Name, "--listen-client-urls", url, "--listen-metrics-urls=")
		*tier = append(*tier, p)
	}
	return nil
}
