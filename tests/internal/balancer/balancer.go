// Package balancer puts a real load balancer in front of the proxies of a local split system. It runs the
// shipped configuration with the settings of the Compose files, and changes only addresses, ports and paths.
//
// As in Compose, the proxies have the same ports at different addresses, which the balancer finds in DNS.
// Those addresses begin at 127.0.0.2, so the package needs Linux.
package balancer

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// The kinds of balancer. Each is also the name of its process, and of its program in bin/.
const (
	HAProxy = "haproxy"
	Nginx   = "nginx"
)

const host = "127.0.0.1"

// Config selects a balancer.
type Config struct {
	Kind string
	Root string // of the repository
	Data string // the parent of the balancer's directory
}

// Attach adds the balancer to the layout as its only endpoint. The caller must close the result, which is the
// DNS server, after the processes have stopped.
func (c Config) Attach(ctx context.Context, layout *runner.Layout) (io.Closer, error) {
	settings, err := readSettings(c.Root, c.Kind)
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(ctx)
	if err != nil {
		return nil, err
	}
	scheme, _, _ := strings.Cut(layout.Clients[0], "://")
	var proxies []netip.Addr
	address := netip.MustParseAddr(host)
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			if filepath.Base(p.Path) == "proxy" {
				address = address.Next()
				proxies = append(proxies, address)
				configureProxy(&tier[i], settings["proxy"], scheme, address, ports)
			}
		}
	}
	dns, err := serveDNS(ctx, proxies)
	if err != nil {
		return nil, err
	}
	process, err := c.process(dns.LocalAddr().String(), ports)
	if err != nil {
		_ = dns.Close()
		return nil, err
	}
	for name, value := range settings["haproxy"] {
		process.Env = append(process.Env, name+"="+value)
	}
	layout.Tiers = append(layout.Tiers, []runner.Process{process})
	layout.Clients = []string{scheme + "://" + host + ports.replace(":2379")}
	return dns, nil
}

// process returns the balancer's process. dns is the host:port of its resolver.
func (c Config) process(dns string, ports portMap) (runner.Process, error) {
	dir := filepath.Join(c.Data, c.Kind)
	file := filepath.Join(dir, "config")
	p := runner.Process{Name: c.Kind, Path: filepath.Join(c.Root, "bin", c.Kind), Dir: dir}
	var shipped string
	switch c.Kind {
	case HAProxy:
		shipped = "haproxy.cfg"
		p.Args = []string{"-db", "-f", file}
		p.Ready = "http://" + host + ports.replace(":8404/health")
	case Nginx:
		shipped = "nginx.conf"
		p.Args = []string{"-e", "stderr", "-c", file, "-g", "daemon off; master_process off;"}
		p.Ready = "http://" + host + ports.replace(":2378/version")
	default:
		return p, fmt.Errorf("unknown balancer %q", c.Kind)
	}
	text, err := os.ReadFile(filepath.Join(c.Root, "deploy", c.Kind, shipped))
	if err != nil {
		return p, err
	}
	local := regexp.MustCompile(`(?m)^( +(?:bind|listen)) :?(\d)`).ReplaceAllString(string(text), "$1 "+host+":$2")
	p.Files = map[string]string{file: strings.NewReplacer(
		"parse-resolv-conf", "nameserver test "+dns,
		"resolver 127.0.0.11", "resolver "+dns,
		// A socket file would survive a kill, and its path can be too long.
		"unix:/tmp/choose.sock:", host+":"+ports[choosePort],
		"unix:/tmp/choose.sock", host+":"+ports[choosePort],
		"/tmp/", dir+"/",
	).Replace(ports.replace(local))}
	return p, nil
}

// configureProxy adds Compose's listeners, at the address, and its other variables. The proxy's own flags win.
func configureProxy(p *runner.Process, variables map[string]string, scheme string, address netip.Addr, ports portMap) {
	for name, value := range variables {
		_, flag, _ := strings.Cut(strings.ToLower(strings.ReplaceAll(name, "_", "-")), "-")
		if strings.Contains(flag, "cluster-secret") { // the layout has its own, or none
			continue
		}
		value = strings.ReplaceAll(value, "0.0.0.0:", address.String()+":")
		listens := strings.HasPrefix(flag, "listen-")
		if listens {
			value = ports.replace(value)
		}
		if listens && flag != "listen-metrics-urls" {
			value = strings.Replace(value, "http", scheme, 1)
		}
		at := slices.IndexFunc(p.Args, func(arg string) bool { return strings.HasPrefix(arg+"=", "--"+flag+"=") })
		switch {
		case at < 0:
			p.Env = append(p.Env, name+"="+value)
		case listens && strings.Contains(p.Args[at], "="):
			p.Args[at] += "," + value
		case listens:
			p.Args[at+1] += "," + value
		}
	}
}

// portMap maps the ports of the shipped files to free ones.
type portMap map[string]string

// choosePort is the key of the port that stands in for nginx's internal socket.
const choosePort = "choose"

func freePorts(ctx context.Context) (portMap, error) {
	plan, err := runner.FreePorts(ctx, host)
	if err != nil {
		return nil, err
	}
	var free []string
	for _, ports := range plan {
		free = append(free, strconv.Itoa(ports.Metrics))
	}
	ports := portMap{}
	for i, shipped := range []string{"2378", "2379", "2400", "8404", "9100", "12379", "12400", choosePort} {
		ports[shipped] = free[i]
	}
	return ports, nil
}

func (m portMap) replace(text string) string {
	return regexp.MustCompile(`\b\d+\b`).ReplaceAllStringFunc(text, func(number string) string {
		if free, ok := m[number]; ok {
			return free
		}
		return number
	})
}
