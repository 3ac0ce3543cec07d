package lease

import (
	"context"
	"errors"
	"sync"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

// errNoInstance means that the lease-service membership is empty.
var errNoInstance = errors.New("lease: no lease-service instance is alive")

type (
	keepStream = batch.Stream[*leasev1.KeepAlive, *leasev1.KeepAliveAnswer]
	keepHolder = batch.Holder[*leasev1.KeepAlive, *leasev1.KeepAliveAnswer]
)

// Instances finds the owner of a lease and holds one keepalive stream to each instance.
type Instances struct {
	pool     *cluster.Pool
	topology *topology.Follower
	limits   batch.Limits

	mu     sync.Mutex
	routes map[instance]*route
	closed bool
	// owners is the hash set built from view, for owner lookups.
	membership *feedv1.View
	owners     rendezvous.Set
	// waiting holds the renewals that are waiting to retry.
	waiting map[*renewal]*time.Timer
}

// instance is one lease-service process. A restart makes it a different instance.
type instance struct {
	name        string
	incarnation uint64
	address     string
}

// NewInstances returns an Instances with no open streams.
func NewInstances(pool *cluster.Pool, follower *topology.Follower, limits batch.Limits) *Instances {
	return &Instances{pool: pool, topology: follower, limits: limits, routes: map[instance]*route{}, waiting: map[*renewal]*time.Timer{}}
}

// after retries a renewal once wait has elapsed, or as soon as the lease-service membership changes.
func (i *Instances) after(wait time.Duration, r *renewal) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.waiting[r] = time.AfterFunc(wait, func() {
		i.mu.Lock()
		_, waits := i.waiting[r]
		delete(i.waiting, r)
		i.mu.Unlock()
		if waits {
			r.attempt()
		}
	})
}

// again retries renewals after a change of the lease-service membership. A renewal that needs a new stream
// gets its own goroutine, so that it does not delay the others.
func (i *Instances) again(renewals map[*renewal]*time.Timer) {
	for r, timer := range renewals {
		timer.Stop()
		if i.ready(r.lease) {
			r.attempt()
		} else {
			go r.attempt()
		}
	}
}

// Run tracks the lease-service membership until ctx is done, so that requests pending at a removed instance
// move to the new owner. It keeps a route to every instance that is running, so that each is probed.
func (i *Instances) Run(ctx context.Context) {
	for {
		table, changed := i.topology.Changed()
		i.mu.Lock()
		if table.LeaseMembership != i.membership {
			i.adopt(table.LeaseMembership)
		}
		i.follow()
		i.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// Close closes all streams.
func (i *Instances) Close() {
	i.mu.Lock()
	routes := i.routes
	i.routes, i.closed = map[instance]*route{}, true
	i.mu.Unlock()
	for _, route := range routes {
		route.Close()
	}
}

// owner returns the instance that owns a lease in the newest lease-service membership, or errNoInstance.
func (i *Instances) owner(lease int64) (instance, error) {
	view := i.topology.Table().LeaseMembership
	i.mu.Lock()
	if view != i.membership {
		i.adopt(view)
	}
	owners := i.owners
	i.mu.Unlock()
	at := owners.Owner(lease)
	if at < 0 {
		return instance{}, errNoInstance
	}
	return instanceOf(view.GetInstances()[at]), nil
}

// adopt installs a lease-service membership and closes the streams to instances that have left it. Requests
// pending on those streams move to the new owners, and renewals in backoff are retried immediately. The
// caller must hold i.mu.
func (i *Instances) adopt(view *feedv1.View) {
	names := make([]string, 0, len(view.GetInstances()))
	live := map[instance]bool{}
	for _, one := range view.GetInstances() {
		names = append(names, one.GetName())
		live[instanceOf(one)] = true
	}
	for _, one := range i.membership.GetInstances() {
		if !live[instanceOf(one)] {
			i.drop(instanceOf(one))
		}
	}
	i.membership, i.owners = view, rendezvous.New(names)
	if len(i.waiting) > 0 {
		go i.again(i.waiting)
		i.waiting = map[*renewal]*time.Timer{}
	}
}

// follow keeps a route to each member, and to each other instance that is joined to a node: one that left
// the membership as unreachable needs the probes to learn when it can return. The caller must hold i.mu.
func (i *Instances) follow() {
	running := map[instance]instance{} // by name and incarnation
	state, _ := i.topology.State()
	for _, report := range state.Reports {
		for _, a := range report.GetServices() {
			if a.GetKind() == consensusv1.ServiceKind_SERVICE_KIND_LEASE_SERVICE && !a.GetDraining() {
				running[instance{name: a.GetName(), incarnation: a.GetRun()}] = instance{a.GetName(), a.GetRun(), a.GetAddress()}
			}
		}
	}
	wanted := map[instance]bool{}
	for _, one := range i.membership.GetInstances() {
		delete(running, instance{name: one.GetName(), incarnation: one.GetIncarnation()})
		wanted[instanceOf(one)] = true
	}
	for _, one := range running {
		wanted[one] = true
	}
	for one := range i.routes {
		if !wanted[one] {
			i.drop(one)
		}
	}
	for one := range wanted {
		if i.routes[one] == nil && !i.closed {
			i.routes[one] = newRoute(i, one)
		}
	}
}

// drop closes the route to an instance, if there is one. The caller must hold i.mu.
func (i *Instances) drop(to instance) {
	if route := i.routes[to]; route != nil {
		delete(i.routes, to)
		go route.Close()
	}
}

func instanceOf(one *feedv1.Instance) instance {
	return instance{one.GetName(), one.GetIncarnation(), one.GetAddress()}
}

// ready reports whether a stream to the lease's owner is already open.
func (i *Instances) ready(lease int64) bool {
	to, err := i.owner(lease)
	if err != nil {
		return false
	}
	i.mu.Lock()
	route := i.routes[to]
	i.mu.Unlock()
	if route == nil {
		return false
	}
	_, ok := route.Live()
	return ok
}

// route returns the route to an instance. After Close it returns errNoInstance.
func (i *Instances) route(to instance) (*route, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.closed {
		return nil, errNoInstance
	}
	if i.routes[to] == nil {
		i.routes[to] = newRoute(i, to)
	}
	return i.routes[to], nil
}

// stream returns the keepalive stream to an instance, opening it if necessary.
func (i *Instances) stream(to instance) (*keepStream, error) {
	route, err := i.route(to)
	if err != nil {
		return nil, err
	}
	return route.Stream()
}

// reachable reports whether any instance in the lease-service membership is reachable. It tries to connect to
// those without a stream.
func (i *Instances) reachable() bool {
	for _, one := range i.topology.Table().LeaseMembership.GetInstances() {
		if _, err := i.stream(instanceOf(one)); err == nil {
			return true
		}
	}
	return false
}
