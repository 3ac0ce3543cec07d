package framework

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

const (
	host              = "127.0.0.1"
	standaloneProgram = "holdfast"
)

func localURL(port int) string { return fmt.Sprintf("http://%s:%d", host, port) }

func freePorts(tb testing.TB) runner.PortPlan {
	tb.Helper()
	ports, err := runner.FreePorts(tb.Context(), host)
	if err != nil {
		tb.Fatal(err)
	}
	return ports
}

// Split starts the split system: NATS, three nodes, two watch-hubs, two lease-services and two
// proxies.
func Split(tb testing.TB, options Options) *Cluster {
	tb.Helper()
	return start(tb, newSplit(tb, options))
}

// newSplit returns a split system that has not started.
func newSplit(tb testing.TB, options Options) *Cluster {
	tb.Helper()
	ports, data, credentials := freePorts(tb), options.data(tb), options.credentials(tb)
	extra := map[string][]string{}
	for name, args := range options.Extra {
		extra[name] = slices.Clone(args)
	}
	for _, proxy := range []string{"proxy1", "proxy2"} {
		extra[proxy] = append(extra[proxy], options.Args...)
	}
	bin, via := filepath.Dir(Program(tb, "proxy")), map[string]int{}
	for name, p := range ports {
		if name == "nats" {
			via[name] = options.via(tb, name, p.Client)
		} else if p.Peer != 0 {
			via[name] = options.via(tb, name, p.Peer)
		}
	}
	shared := secret
	if options.WithoutSecret || !options.WithSecret && (credentials != nil || options.Build != nil) {
		shared = ""
	}
	layout := runner.Split(runner.Config{
		Bin: bin, Data: data, Host: host, Ports: ports,
		OTLPEndpoint: options.OTLPEndpoint, Extra: extra, Via: via, TLS: credentials, Secret: shared,
	})
	layout = without(layout, options.Without)
	for _, tier := range layout.Tiers {
		for _, p := range tier {
			Program(tb, filepath.Base(p.Path))
		}
	}
	options.prepare(tb, layout)
	return &Cluster{
		Name: "split", Data: data, Ports: ports, Credentials: credentials, layout: layout, via: options.via, reached: via,
	}
}

// Standalone starts one bin/holdfast, named s1.
func Standalone(tb testing.TB, options Options) *Cluster {
	tb.Helper()
	return members(tb, "standalone", standaloneProgram, 1, ours(options), options)
}

// StandaloneCluster starts three bin/holdfast processes, named s1, s2 and s3.
func StandaloneCluster(tb testing.TB, options Options) *Cluster {
	tb.Helper()
	return members(tb, "standalone-cluster", standaloneProgram, 3, ours(options), options)
}

// Etcd starts one etcd member, named s1.
func Etcd(tb testing.TB, options Options) *Cluster {
	tb.Helper()
	return members(tb, "etcd", "etcd", 1, etcdArgs(options), options)
}

// etcdArgs returns the flags of an etcd member. Only its warnings say why a request timed out, such as a slow sync.
func etcdArgs(options Options) []string {
	return append([]string{"--log-level", "warn"}, options.Args...)
}

func ours(options Options) []string {
	args := slices.Clone(options.Args)
	if options.OTLPEndpoint != "" {
		args = append(args, "--otlp-endpoint", options.OTLPEndpoint)
	}
	return args
}

// members starts a cluster of count processes of a program that accepts etcd's flags.
func members(tb testing.TB, runtime, program string, count int, args []string, options Options) *Cluster {
	tb.Helper()
	// Borrow the ports of these entries in the port plan. Their names are irrelevant here.
	lenders := []string{"n1", "n2", "n3"}[:count]
	path, plan, data := Program(tb, program), freePorts(tb), options.data(tb)
	ports, via := runner.PortPlan{}, map[string]int{}
	c := &Cluster{
		Name: runtime, Data: data, Ports: ports, Credentials: options.credentials(tb),
		saysReady: program == standaloneProgram, via: options.via, reached: via,
	}
	if c.Credentials != nil {
		args = append(c.Credentials.Flags(), args...)
	}
	var names, initial, clients, reached []string
	for i, lender := range lenders {
		name := fmt.Sprintf("s%d", i+1)
		lent := plan[lender]
		ports[name] = runner.Ports{Client: lent.Admin, Peer: lent.Peer}
		names = append(names, name)
		via[name] = options.via(tb, name, lent.Peer)
		reached = append(reached, c.url(via[name]))
		initial = append(initial, name+"="+reached[i])
		clients = append(clients, c.url(lent.Admin))
	}
	tier := make([]runner.Process, 0, count)
	for i, name := range names {
		peer, dir := c.url(ports[name].Peer), filepath.Join(data, name)
		flags := append([]string{
			"--name", name, "--data-dir", dir,
			"--listen-client-urls", clients[i], "--advertise-client-urls", clients[i],
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", reached[i],
			"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", "new",
			"--initial-cluster-token", "holdfast-tests",
		}, args...)
		tier = append(tier, runner.Process{
			Name: name, Path: path, Args: append(flags, options.Extra[name]...), Dir: dir, ReadyTLS: c.TLSConfig(tb, ""),
			Ready: clients[i] + "/health?exclude=CORRUPT&exclude=NOSPACE", // an alarm does not mean that the member is down
		})
	}
	c.layout = runner.Layout{Tiers: [][]runner.Process{tier}, Clients: clients}
	options.prepare(tb, c.layout)
	return start(tb, c)
}

// StartProcess starts a program that uses a cluster, and waits until it is ready. The result has that
// one process and no endpoints. The process is killed when the test ends.
func StartProcess(tb testing.TB, process runner.Process) *Cluster {
	tb.Helper()
	c := start(tb, &Cluster{Name: process.Name, layout: runner.Layout{Tiers: [][]runner.Process{{process}}}})
	tb.Cleanup(func() { _ = c.run.Stop(tb.Context()) }) // the context has ended, so there is no grace period
	return c
}
