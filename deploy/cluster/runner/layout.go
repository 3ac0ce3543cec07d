package runner

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Layout describes the processes that a Runner runs. The processes of a tier start together, once
// the previous tier is ready. Tiers stop in reverse order.
type Layout struct {
	Tiers [][]Process
	// Clients are the URLs for etcd clients, which are printed once the cluster is ready.
	Clients []string
}

// Process describes how to start, and restart, one program.
type Process struct {
	Name string
	Path string   // path of the executable
	Args []string // without the program name
	Env  []string // added to the Runner's own environment
	// Dir is the data directory. It is created, if missing, before each start.
	Dir string
	// Files maps paths to contents that are written before each start.
	Files map[string]string
	// Metrics is the metrics URL, which is printed next to the pid.
	Metrics string
	// Ready is a URL that is polled with GET until it returns 200. If empty, the process is ready
	// as soon as it has started.
	Ready string
	// ReadyTLS is the client configuration for an https Ready URL.
	ReadyTLS *tls.Config
}

// Config specifies a cluster's programs, data directory and ports.
type Config struct {
	Bin          string // directory of the executables
	Data         string // parent of the per-process data directories
	Host         string // IP address to listen on; defaults to 127.0.0.1
	Ports        PortPlan
	OTLPEndpoint string // host:port for every service's --otlp-endpoint; empty disables tracing
	// Extra maps process names to additional flags.
	Extra map[string][]string
	// Via maps process names to relay ports. Other processes connect to the relay instead of the
	// process's peer port, or its client port in the case of NATS.
	Via map[string]int
	// TLS, if set, turns on mutual TLS. Only the metrics URLs stay plaintext.
	TLS *Credentials
	// Secret, if not empty, is the content of every service's --cluster-secret-file.
	Secret string
}

// The names of the processes are fixed: scripts and `make cluster-start` use them.

func nodeNames() []string  { return []string{"n1", "n2", "n3"} }
func hubNames() []string   { return []string{"hub1", "hub2"} }
func leaseNames() []string { return []string{"lease1", "lease2"} }
func proxyNames() []string { return []string{"proxy1", "proxy2"} }

// Split returns the layout of `make cluster`: NATS, then the nodes, then the watch-hubs and
// lease-services, then the proxies.
func Split(cfg Config) Layout {
	cfg.Host = cmp.Or(cfg.Host, "127.0.0.1")
	tiers := make([][]Process, 4)
	tiers[0] = []Process{cfg.nats()}
	for _, name := range nodeNames() {
		tiers[1] = append(tiers[1], cfg.node(name))
	}
	for _, name := range hubNames() {
		tiers[2] = append(tiers[2], cfg.inner(name, "watch-hub"))
	}
	for _, name := range leaseNames() {
		tiers[2] = append(tiers[2], cfg.inner(name, "lease-service"))
	}
	for _, name := range proxyNames() {
		tiers[3] = append(tiers[3], cfg.proxy(name))
	}
	return Layout{Tiers: tiers, Clients: cfg.clientURLs()}
}

func (c Config) addr(port int) string { return net.JoinHostPort(c.Host, strconv.Itoa(port)) }

func (c Config) url(port int) string {
	if c.TLS != nil {
		return "https://" + c.addr(port)
	}
	return "http://" + c.addr(port)
}

// clientURLs returns the client URL of each proxy.
func (c Config) clientURLs() (urls []string) {
	for _, name := range proxyNames() {
		urls = append(urls, c.url(c.Ports[name].Client))
	}
	return urls
}

func (c Config) natsURL() string {
	return "nats://" + c.addr(c.reached("nats", c.Ports["nats"].Client))
}

// reached returns the port that other processes use to reach name: its relay's, if any, or port.
func (c Config) reached(name string, port int) int {
	if via, ok := c.Via[name]; ok {
		return via
	}
	return port
}

// reachedList returns the comma-separated advertised peer URLs of the named processes.
func (c Config) reachedList(names ...string) string {
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = c.url(c.reached(name, c.Ports[name].Peer))
	}
	return strings.Join(out, ",")
}

// nats returns the NATS process. It is configured so that a slow subscriber loses messages instead
// of blocking the publisher; subscribers fetch missed changes from a consensus node.
func (c Config) nats() Process {
	dir := filepath.Join(c.Data, "nats")
	conf := filepath.Join(dir, "nats.conf")
	metrics := "http://" + c.addr(c.Ports["nats"].Metrics)
	text := fmt.Sprintf("server_name: nats\nlisten: %q\nhttp: %q\nno_fast_producer_stall: true\nwrite_deadline: \"10s\"\n",
		c.addr(c.Ports["nats"].Client), c.addr(c.Ports["nats"].Metrics))
	if c.TLS != nil {
		text += fmt.Sprintf("tls {cert_file: %q, key_file: %q, ca_file: %q, verify: true}\n", c.TLS.PeerCertFile, c.TLS.PeerKeyFile, c.TLS.PeerCAFile)
	}
	return Process{
		Name: "nats", Path: filepath.Join(c.Bin, "nats-server"),
		Args: append([]string{"--config", conf}, c.Extra["nats"]...),
		Dir:  dir, Metrics: metrics + "/varz", Ready: metrics + "/healthz",
		Files: map[string]string{conf: text},
	}
}

func (c Config) node(name string) Process {
	members := make([]string, 0, 3)
	for _, n := range nodeNames() {
		members = append(members, n+"="+c.reachedList(n))
	}
	dir := filepath.Join(c.Data, name)
	return c.service(name, "consensus-node", dir,
		"--data-dir", dir,
		"--listen-peer-urls", c.url(c.Ports[name].Peer),
		"--initial-advertise-peer-urls", c.reachedList(name),
		"--initial-cluster", strings.Join(members, ","),
		"--initial-cluster-state", "new",
		"--initial-cluster-token", "holdfast-local",
		"--listen-admin-urls", c.url(c.Ports[name].Admin),
		"--advertise-client-urls", strings.Join(c.clientURLs(), ","),
		"--nats-url", c.natsURL())
}

// inner returns a watch-hub or lease-service, the services between the proxies and the nodes.
func (c Config) inner(name, program string) Process {
	return c.service(name, program, filepath.Join(c.Data, name),
		"--nats-url", c.natsURL(),
		"--consensus-endpoints", c.reachedList(nodeNames()...),
		"--listen-peer-urls", c.url(c.Ports[name].Peer),
		"--advertise-peer-urls", c.reachedList(name))
}

func (c Config) proxy(name string) Process {
	return c.service(name, "proxy", filepath.Join(c.Data, name),
		"--listen-client-urls", c.url(c.Ports[name].Client),
		"--consensus-endpoints", c.reachedList(nodeNames()...))
}

// service returns a Holdfast service with the flags common to all services added to args.
func (c Config) service(name, program, dir string, args ...string) Process {
	metrics := "http://" + c.addr(c.Ports[name].Metrics)
	args = append([]string{"--name", name}, args...)
	args = append(args, "--listen-metrics-urls", metrics)
	if c.TLS != nil {
		args = append(args, c.TLS.Flags()...)
		if slices.Contains(args, "--nats-url") {
			args = append(args, "--nats-ca-file", c.TLS.PeerCAFile, "--nats-cert-file", c.TLS.PeerCertFile, "--nats-key-file", c.TLS.PeerKeyFile)
		}
	}
	if c.OTLPEndpoint != "" {
		args = append(args, "--otlp-endpoint", c.OTLPEndpoint)
	}
	process := Process{
		Name: name, Path: filepath.Join(c.Bin, program), Args: append(args, c.Extra[name]...),
		Dir: dir, Metrics: metrics + "/metrics",
		Ready: metrics + "/health?exclude=NOSPACE&exclude=CORRUPT", // clients must be able to connect to clear an alarm
	}
	if c.Secret != "" {
		path := filepath.Join(c.Data, "cluster-secret")
		process.Env, process.Files = []string{"HOLDFAST_CLUSTER_SECRET_FILE=" + path}, map[string]string{path: c.Secret}
	}
	return process
}
