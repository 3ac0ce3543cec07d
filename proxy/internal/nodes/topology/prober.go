package topology

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

const (
	probeEvery   = time.Second
	probeTimeout = 2 * timing.T
)

// Prober checks that the proxy can reach the announced watch-hubs and lease-services. It finds a wrong
// advertised address before the first watch or keepalive does. It only reports; routing does not use it.
type Prober struct {
	follower *Follower
	problem  atomic.Pointer[error]
}

// target is one announced service.
type target struct{ kind, name, address string }

const hubKind = "watch-hub"

// NewProber returns a Prober that reports no problem until it runs.
func NewProber(follower *Follower) *Prober {
	p := &Prober{follower: follower}
	p.problem.Store(new(error))
	return p
}

// Problem names each unreachable service with its address and the cause, or is empty.
func (p *Prober) Problem() string {
	if err := p.Err(); err != nil {
		return err.Error()
	}
	return ""
}

// Err returns the Problem with its typed causes, or nil.
func (p *Prober) Err() error { return *p.problem.Load() }

// Run probes until ctx ends.
func (p *Prober) Run(ctx context.Context) {
	logs := map[target]*cluster.OutageLog{}
	for range await.Ticks(ctx, probeEvery) {
		targets := p.targets()
		errs := make([]error, len(targets))
		var probing sync.WaitGroup
		for i, t := range targets {
			probing.Go(func() { errs[i] = p.probe(ctx, t.address) })
		}
		probing.Wait()
		if ctx.Err() != nil {
			return
		}
		current := p.targets() // a service that left during its probe is no problem
		maps.DeleteFunc(logs, func(t target, _ *cluster.OutageLog) bool { return !slices.Contains(current, t) })
		var problems, hubs []string
		for i, t := range targets {
			if !slices.Contains(current, t) {
				continue
			}
			if logs[t] == nil {
				logs[t] = &cluster.OutageLog{Log: p.follower.log.With("name", t.name, "address", t.address), Peer: t.kind}
			}
			if logs[t].Observe(errs[i]); errs[i] != nil {
				problems = append(problems, fmt.Sprintf("%s %q at %s is unreachable: %v", t.kind, t.name, t.address, errs[i]))
				if t.kind == hubKind {
					hubs = append(hubs, t.name)
				}
			}
		}
		var problem error
		if len(problems) > 0 {
			problem = cluster.WithCauses(errors.New(strings.Join(problems, "; ")),
				&consensusv1.Causes{UnreachableHubs: hubs})
		}
		p.problem.Store(&problem)
	}
}

// targets returns the services in use that are joined to a node. It omits those of standalone members,
// whose address the Join streams already check.
func (p *Prober) targets() (targets []target) {
	table := p.follower.Table()
	for _, hub := range table.Hubs {
		targets = append(targets, target{hubKind, hub.Name, hub.Address})
	}
	state, _ := p.follower.State()
	for _, instance := range table.LeaseMembership.GetInstances() {
		if leaseServiceJoined(state, instance.GetName()) {
			targets = append(targets, target{"lease-service", instance.GetName(), state.ServiceAddress(instance.GetIncarnation(), instance.GetAddress())})
		}
	}
	return slices.DeleteFunc(targets, func(t target) bool {
		return slices.ContainsFunc(table.Nodes, func(n routing.Node) bool { return n.Endpoint == t.address })
	})
}

func leaseServiceJoined(state *cluster.State, name string) bool {
	for _, report := range state.Reports {
		for _, a := range report.GetServices() {
			if a.GetKind() == consensusv1.ServiceKind_SERVICE_KIND_LEASE_SERVICE && a.GetName() == name {
				return true
			}
		}
	}
	return false
}

// probe returns nil if a gRPC server answers at the address, whatever it answers.
func (p *Prober) probe(ctx context.Context, address string) error {
	conn, err := p.follower.Pool().Get(address)
	if err != nil {
		return err
	}
	timeout := p.follower.Timing().Of(probeTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	if status.Code(err) == codes.DeadlineExceeded {
		return fmt.Errorf("no response for %v", timeout)
	}
	if status.Code(err) == codes.Unavailable {
		return cluster.Cause(err)
	}
	return nil
}
