package runner

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// Ports are the TCP ports of one process. Unused ports are 0.
type Ports struct {
	Client  int // etcd clients (proxies), bus clients (nats)
	Peer    int // calls from other services
	Admin   int // a node's own Maintenance, Cluster and KV
	Metrics int // /metrics and /health
}

// portsPerBlock covers the 23 ports of DefaultPorts and one more that reserves the block.
const portsPerBlock = 24

// PortPlan maps process names to their ports.
type PortPlan map[string]Ports

// DefaultPorts returns the fixed ports of `make cluster`:
//
//	clients  proxy1 2379, proxy2 22379; nats 4222
//	peer     n1 2380, n2 2382, n3 2384; hub1 2386, hub2 2387; lease1 2388, lease2 2389
//	admin    n1 2381, n2 2383, n3 2385
//	metrics  2390 to 2399: n1 n2 n3 hub1 hub2 lease1 lease2 proxy1 proxy2 nats
func DefaultPorts() PortPlan {
	return PortPlan{
		"nats":   {Client: 4222, Metrics: 2399},
		"n1":     {Peer: 2380, Admin: 2381, Metrics: 2390},
		"n2":     {Peer: 2382, Admin: 2383, Metrics: 2391},
		"n3":     {Peer: 2384, Admin: 2385, Metrics: 2392},
		"hub1":   {Peer: 2386, Metrics: 2393},
		"hub2":   {Peer: 2387, Metrics: 2394},
		"lease1": {Peer: 2388, Metrics: 2395},
		"lease2": {Peer: 2389, Metrics: 2396},
		"proxy1": {Client: 2379, Metrics: 2397},
		"proxy2": {Client: 22379, Metrics: 2398},
	}
}

// Shifted returns the plan with by added to every port, so that several clusters can run side by
// side. It returns an error if a port falls outside the valid range.
func (p PortPlan) Shifted(by int) (PortPlan, error) {
	out := make(PortPlan, len(p))
	var errs []error
	for name, ports := range p {
		for _, port := range []*int{&ports.Client, &ports.Peer, &ports.Admin, &ports.Metrics} {
			if *port == 0 {
				continue
			}
			if *port += by; *port < 1 || *port > 65535 {
				errs = append(errs, fmt.Errorf("port %d of %s is not between 1 and 65535", *port, name))
			}
		}
		out[name] = ports
	}
	return out, errors.Join(errs...)
}

// FreePorts returns a plan of ports that are currently free on the address ip. No other call to FreePorts, in
// any process, returns them until this process exits, because the cluster's processes bind them
// later and may restart. The ports lie below the kernel's ephemeral range.
func FreePorts(ctx context.Context, ip string) (PortPlan, error) {
	const lowest, highest, attempts = 10000, 32000, 200
	for range attempts {
		first := lowest + portsPerBlock*rand.IntN((highest-lowest)/portsPerBlock)
		if !takeBlock(ctx, ip, first) {
			continue
		}
		next := first
		plan := DefaultPorts()
		for name, ports := range plan {
			for _, port := range []*int{&ports.Client, &ports.Peer, &ports.Admin, &ports.Metrics} {
				if *port != 0 {
					*port = next
					next++
				}
			}
			plan[name] = ports
		}
		return plan, nil
	}
	return nil, fmt.Errorf("no block of %d free ports on %s between %d and %d", portsPerBlock, ip, lowest, highest)
}

// taken holds a listener on the last port of each block reserved by this process. The listeners are
// never closed; the kernel releases them when the process exits.
var taken struct {
	sync.Mutex
	blocks []net.Listener
}

// takeBlock reports whether all ports of the block that starts at first can be bound, and
// if so reserves the block. It binds the last port first, so that at most one of two concurrent
// callers proceeds.
func takeBlock(ctx context.Context, ip string, first int) bool {
	var lc net.ListenConfig
	listen := func(port int) (net.Listener, error) {
		return host.Current().Listen(&lc, ctx, "tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
	}
	last := first + portsPerBlock - 1
	mark, err := listen(last)
	if err != nil {
		return false
	}
	for port := first; port < last; port++ {
		l, err := listen(port)
		if err != nil {
			_ = mark.Close()
			return false
		}
		_ = l.Close() // at once, because the limit on open files may be low
	}
	taken.Lock()
	defer taken.Unlock()
	taken.blocks = append(taken.blocks, mark)
	return true
}
