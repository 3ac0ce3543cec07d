package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// The systems. The others are compared with etcd.
const (
	etcd       = "etcd"
	standalone = "standalone"
	split      = "split"
	// compose is the split system behind HAProxy, with the proxies' settings from docker-compose.yml.
	compose = "compose"
)

func systemNames() []string { return []string{etcd, standalone, split} }

// allSystems also has the systems that run only some rows.
func allSystems() []string { return append(systemNames(), compose, floor) }

const host = "127.0.0.1"

// system is one way to serve etcd's API.
type system struct {
	programs []string
	// nodes lists the supported node counts.
	nodes  []int
	layout func(s settings, r row, data string, ports runner.PortPlan) runner.Layout
	// installed is part of the line that a node logs after installing a snapshot.
	installed string
	// owner names a lease-service process. It is empty if the nodes own the leases.
	owner string
	// direct is true if each node has its own endpoint, in the order of the node names.
	direct bool
	// balanced is true if the clients connect through HAProxy.
	balanced bool
}

func systemNamed(name string) (system, error) {
	switch name {
	case etcd:
		return system{
			programs: []string{"etcd"}, nodes: []int{1, 3}, layout: members("etcd"), installed: "applied snapshot", direct: true,
		}, nil
	case standalone:
		return system{
			programs: []string{"holdfast"}, nodes: []int{1, 3}, layout: members("holdfast"), installed: "snapshot installed", direct: true,
		}, nil
	case split, compose:
		return system{
			programs: []string{"nats-server", "consensus-node", "watch-hub", "lease-service", "proxy"},
			nodes:    []int{3}, layout: splitLayout, installed: "snapshot installed", owner: "lease1", balanced: name == compose,
		}, nil
	case floor:
		self, err := os.Executable()
		return floorSystem(self), err
	default:
		return system{}, fmt.Errorf("unknown system %q: choose from %s", name, strings.Join(allSystems(), ", "))
	}
}

// checkPrograms returns an error that lists the missing programs. It runs before anything starts.
func checkPrograms(s settings, chosen []row) error {
	var errs []error
	seen := map[string]bool{}
	for _, r := range chosen {
		for _, name := range r.systems(s.systems) {
			sys, err := systemNamed(name)
			if err != nil {
				return err
			}
			for _, process := range slices.Concat(sys.layout(s, r, "", runner.DefaultPorts()).Tiers...) {
				if _, err := os.Stat(process.Path); err != nil && !seen[process.Path] {
					seen[process.Path] = true
					errs = append(errs, fmt.Errorf("%s needs a program that is not built; run make build or exclude the system with -systems: %w", name, err))
				}
			}
		}
	}
	return errors.Join(errs...)
}

// nodeNames returns the node names used on all systems. They match those of runner.Split.
func nodeNames() []string { return []string{"n1", "n2", "n3"} }

// splitLayout returns the layout of `make cluster`.
func splitLayout(s settings, r row, data string, ports runner.PortPlan) runner.Layout {
	extra := map[string][]string{}
	for _, name := range nodeNames() {
		extra[name] = slices.Concat(r.args, r.ownArgs)
	}
	for _, name := range []string{"proxy1", "proxy2"} {
		extra[name] = r.argsOfProxy(filepath.Join(data, name))
	}
	for name := range ports {
		if r.roundTrip > 0 && name != "nats" && !strings.HasPrefix(name, "lease") {
			extra[name] = append(extra[name], "--zone", siteOf(name))
		}
	}
	layout := runner.Split(runner.Config{
		Bin: s.bin, Data: data, Host: host, Ports: ports, Extra: extra, Via: s.via, TLS: s.tls,
		Secret: "the secret of a benchmark",
	})
	if r.replica {
		addReplica(layout, data, ports)
	}
	for i, tier := range layout.Tiers {
		layout.Tiers[i] = slices.DeleteFunc(tier, func(p runner.Process) bool { return slices.Contains(s.without, p.Name) })
	}
	return layout
}

// members returns the layout function for a program that accepts etcd's flags. It passes only the
// flags needed to form a cluster and those of the row.
func members(program string) func(settings, row, string, runner.PortPlan) runner.Layout {
	return func(s settings, r row, data string, ports runner.PortPlan) runner.Layout {
		if program != etcd {
			r.args = slices.Concat(r.args, r.ownArgs)
		}
		scheme := "http"
		if s.tls != nil {
			scheme = "https"
		}
		url := func(port int) string { return fmt.Sprintf("%s://%s:%d", scheme, host, port) }
		// The port plan is for the split system. Here the nodes' admin ports serve clients.
		names := nodeNames()[:r.nodes]
		advertised := func(name string) string { return url(cmp.Or(s.via[name], ports[name].Peer)) }
		var initial, clients []string
		for _, name := range names {
			initial = append(initial, name+"="+advertised(name))
			clients = append(clients, url(ports[name].Admin))
		}
		var tier []runner.Process
		for i, name := range names {
			peer, dir := url(ports[name].Peer), filepath.Join(data, name)
			tier = append(tier, runner.Process{
				Name: name, Path: filepath.Join(s.bin, program), Dir: dir, Ready: clients[i] + "/health", Metrics: clients[i] + "/metrics",
				Args: append([]string{
					"--name", name, "--data-dir", dir,
					"--listen-client-urls", clients[i], "--advertise-client-urls", clients[i],
					"--listen-peer-urls", peer, "--initial-advertise-peer-urls", advertised(name),
					"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", "new",
					"--initial-cluster-token", "holdfast-bench",
				}, slices.Concat(r.args, r.argsOfProxy(dir+"-proxy"))...),
			})
			if s.tls != nil {
				secureMember(&tier[i], s.tls, ports[name])
			}
		}
		return runner.Layout{Tiers: [][]runner.Process{tier}, Clients: clients}
	}
}

// pinLayout pins all processes of the layout to the servers' CPU.
func pinLayout(s settings, layout runner.Layout) error {
	if !s.pin {
		return nil
	}
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			path, args, err := pinned(s.serverCPU, p.Path, p.Args)
			if err != nil {
				return err
			}
			tier[i].Path, tier[i].Args, tier[i].Env = path, args, slices.Concat(p.Env, serverEnvironment())
		}
	}
	return nil
}
