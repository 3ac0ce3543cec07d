package discovery

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// Up to endedMax ended Join streams are remembered for endedRetention, so that `holdfast status` can
// show a crashed service as down.
const (
	endedRetention = 5 * time.Minute
	endedMax       = 1024
)

// Registry tracks the services that are or recently were joined to this node. It is soft state: a
// service is joined while its Join stream is open. It is safe for concurrent use.
type Registry struct {
	busy    atomic.Bool // see SetBusy
	current atomic.Bool // see TrackReplica

	mu       sync.Mutex
	next     uint64
	services map[uint64]registration
	ended    []registration // oldest first
	changed  chan struct{}
}

// registration is the last announcement on a Join stream, and when it arrived.
type registration struct {
	announced *consensusv1.Announcement
	at        time.Time
	endedAt   time.Time // zero while the stream is open
	// listed is the announcement without its health, for Topology.
	listed *consensusv1.Announcement
}

func newRegistration(a *consensusv1.Announcement) registration {
	listed := proto.CloneOf(a)
	listed.Health = nil
	return registration{announced: a, at: time.Now(), listed: listed}
}

// NewRegistry returns an empty registry.
func NewRegistry() *Registry {
	return &Registry{services: map[uint64]registration{}, changed: make(chan struct{})}
}

// Changed wakes every Join stream because the topology may have changed. It does not block.
func (r *Registry) Changed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wake()
}

// SetBusy sets whether the topology reports that this node has no spare CPU time.
func (r *Registry) SetBusy(busy bool) {
	r.busy.Store(busy)
	r.Changed()
}

func (r *Registry) wake() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// watch returns a channel that is closed at the next change.
func (r *Registry) watch() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

func (r *Registry) add(a *consensusv1.Announcement) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next++
	r.services[r.next] = newRegistration(a)
	r.wake()
	return r.next
}

// set replaces or confirms a service's announcement. It ignores one that is read after the stream has ended.
func (r *Registry) set(id uint64, a *consensusv1.Announcement) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before, joined := r.services[id]
	if !joined {
		return
	}
	if a.GetUnchanged() {
		before.at = time.Now()
		r.services[id] = before
		return
	}
	r.services[id] = newRegistration(a)
	if !proto.Equal(before.listed, r.services[id].listed) { // most announcements only change the health
		r.wake()
	}
}

func (r *Registry) remove(id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.services[id]
	last.endedAt = time.Now()
	delete(r.services, id)
	r.ended = slices.DeleteFunc(r.ended, func(old registration) bool {
		return time.Since(old.endedAt) > endedRetention || proto.Equal(old.listed, last.listed)
	})
	r.ended = append(r.ended[max(0, len(r.ended)+1-endedMax):], last)
	r.wake()
}

// Registrations returns the live Join streams and those that ended recently.
func (r *Registry) Registrations() []*statusv1.Registration {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []*statusv1.Registration
	for _, one := range append(slices.Collect(maps.Values(r.services)), r.ended...) {
		if ended := !one.endedAt.IsZero(); !ended || time.Since(one.endedAt) <= endedRetention {
			all = append(all, &statusv1.Registration{
				Announcement: one.announced, AgeMs: uint64(time.Since(one.at).Milliseconds()), Ended: ended,
			})
		}
	}
	return all
}

// Disconnected returns how long ago the last Join stream of a lease-service ended. It returns false if the instance
// has an open one, or none that ended recently.
func (r *Registry) Disconnected(instance *feedv1.Instance) (ago time.Duration, ok bool) {
	matches := func(one registration) bool {
		a := one.listed
		return a.GetKind() == consensusv1.ServiceKind_SERVICE_KIND_LEASE_SERVICE &&
			a.GetName() == instance.GetName() && a.GetRun() == instance.GetIncarnation()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range r.services {
		if matches(one) {
			return 0, false
		}
	}
	for _, one := range slices.Backward(r.ended) {
		if matches(one) {
			return time.Since(one.endedAt), true
		}
	}
	return 0, false
}

// list returns the announced services in a stable order. A service that rejoins before its old stream has
// ended is listed once, with the announcement of its latest process start (the highest Run). Services
// may share a name, so their addresses count too.
func (r *Registry) list() []*consensusv1.Announcement {
	type identity struct {
		kind          consensusv1.ServiceKind
		name, address string
	}
	r.mu.Lock()
	latest := map[identity]*consensusv1.Announcement{}
	for _, one := range r.services {
		a := one.listed
		key := identity{a.GetKind(), a.GetName(), a.GetAddress()}
		if other := latest[key]; other == nil || other.GetRun() <= a.GetRun() {
			latest[key] = a
		}
	}
	r.mu.Unlock()
	return slices.SortedFunc(maps.Values(latest), func(a, b *consensusv1.Announcement) int {
		return cmp.Or(cmp.Compare(a.GetKind(), b.GetKind()), cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetAddress(), b.GetAddress()))
	})
}
