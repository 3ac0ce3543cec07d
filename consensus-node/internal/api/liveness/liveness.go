// Package liveness decides, on the leader, which instances form the lease-service membership.
//
// It is a pure core: time is an argument, and a membership change is returned as data and takes
// effect only when it is applied.
//
// Lease safety depends on one guarantee: an instance is removed for a timeout only after its
// ownership lease, which permits it to acknowledge keepalives, has certainly expired. The ownership
// lease lasts for Removal from when the instance sent its last confirmed heartbeat. The leader
// measures from when it received the heartbeat, which is later. A previous leader may have
// confirmed heartbeats that this one never saw, so the timeout starts no earlier than this
// leadership, unless Inherit provides an earlier bound on those heartbeats.
//
// An instance whose connection has closed has probably exited, and is removed much sooner. That is a
// guess, so the instance is not released: the next owners answer its keepalives at once, but allow for
// those that it may still acknowledge.
//
// An instance that reports that proxies cannot reach it is a member only as a last resort: it is
// removed as soon as a reachable one is a member, and joins only an empty membership. Likewise, one that is much
// farther from the leader than a reachable member is left out, so that no keepalive travels farther than to the leader.
//
// The membership has one instance of each name. If several processes share a name, the others are
// passive: they run, but own no leases.
package liveness

import (
	"cmp"
	"maps"
	"slices"
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

// Removal is how long after sending its last confirmed heartbeat an instance may accept keepalives.
const Removal = rendezvous.RemovalTimeout

// Margin is how long the leader waits beyond Removal to allow for clock drift. A tenth is far more
// than real clocks need.
const Margin = Removal / 10

// Grace is how long a new leader waits before it times out any instance, so that live instances can
// find it first. Safety does not depend on it.
const Grace = timing.T / 2

// silenceMax replaces Removal as the time after which a silent instance is removed, if it is longer. Instances
// do not wait for responses, so only lost packets delay their heartbeats.
const silenceMax = timing.T / 2

// reconnectWithin is how long an instance may take to replace a closed connection before its leases move.
const reconnectWithin = timing.T / 4

// An instance is far if its round trip to the leader exceeds twice that of another plus farMargin. It returns
// when it is within half of that excess, so that one near the limit does not come and go.
const farMargin = 10 * time.Millisecond

// process identifies one start of a lease-service. The incarnation is its start time, which another may share.
type process struct {
	name        string
	incarnation uint64
}

func processOf(i *feedv1.Instance) process { return process{i.GetName(), i.GetIncarnation()} }

// heard is the last heartbeat that this leader received from one process.
type heard struct {
	instance *feedv1.Instance
	at       time.Duration
	leaving  bool
	// Neither is set if the instance does not report whether proxies reach it.
	reachable, unreachable bool
	// trip is the instance's round trip to the leader, if measured is set.
	trip     time.Duration
	measured bool
}

// Detector tracks lease-service heartbeats on one node. It is not safe for concurrent use.
type Detector struct {
	silence time.Duration // at least Removal
	grace   time.Duration
	leading bool
	led     time.Duration // when this node became leader
	since   time.Duration // no previous leader confirmed a heartbeat received after this
	heard   map[process]heard

	reconnect time.Duration
	// closed has the time at which each disconnected process lost its connection to this node.
	closed map[process]time.Duration
}

// New returns a Detector for a node that is not the leader.
func New(model timing.Model) *Detector {
	return &Detector{
		silence: max(Removal, model.Of(silenceMax)), grace: model.Of(Grace), reconnect: model.Of(reconnectWithin),
		heard: map[process]heard{}, closed: map[process]time.Duration{},
	}
}

// Lead records that this node became leader at now, and discards all earlier heartbeats.
func (k *Detector) Lead(now time.Duration) {
	k.leading, k.led, k.since = true, now, now
	clear(k.heard)
}

// Inherit records that no previous leader can have confirmed a heartbeat received after at.
func (k *Detector) Inherit(at time.Duration) {
	if k.leading {
		k.since = min(k.since, at)
	}
}

// Follow records that this node is no longer the leader.
func (k *Detector) Follow() {
	k.leading = false
	clear(k.heard)
}

// Heartbeat records a heartbeat received at now. Once a lease-service process has announced that it is
// leaving, its later heartbeats are ignored.
func (k *Detector) Heartbeat(now time.Duration, instance *feedv1.Instance, leaving bool) {
	if !k.leading {
		return
	}
	if h, ok := k.heard[processOf(instance)]; ok && h.leaving {
		return
	}
	k.heard[processOf(instance)] = heard{instance: instance, at: now, leaving: leaving}
}

// Reached records whether proxies reach an instance, as reported in the heartbeat that was just recorded.
func (k *Detector) Reached(instance *feedv1.Instance, reachable bool) {
	if h, ok := k.heard[processOf(instance)]; ok {
		h.reachable, h.unreachable = reachable, !reachable
		k.heard[processOf(instance)] = h
	}
}

// Measured records an instance's round trip to the leader, as reported in the heartbeat that was just recorded.
func (k *Detector) Measured(instance *feedv1.Instance, trip time.Duration) {
	if h, ok := k.heard[processOf(instance)]; ok {
		h.trip, h.measured = trip, true
		k.heard[processOf(instance)] = h
	}
}

// Disconnected records that an instance has had no connection to this node since at.
func (k *Detector) Disconnected(instance *feedv1.Instance, at time.Duration) {
	k.closed[processOf(instance)] = at
}

// Connected undoes Disconnected.
func (k *Detector) Connected(instance *feedv1.Instance) { delete(k.closed, processOf(instance)) }

// Decide returns the membership change that is due at now, or nil if there is none.
func (k *Detector) Decide(now time.Duration, view *feedv1.View) *journalv1.ViewChange {
	if !k.leading {
		return nil
	}
	k.prune(now, view)
	change := &journalv1.ViewChange{FromEpoch: view.GetEpoch()}
	present, moved := map[string]bool{}, false
	for _, instance := range view.GetInstances() {
		if stays, released := k.judge(now, instance, view); stays {
			if h, ok := k.heard[processOf(instance)]; ok && h.instance.GetAddress() != instance.GetAddress() {
				instance, moved = h.instance, true
			}
			change.Instances = append(change.Instances, instance)
			present[instance.GetName()] = true
		} else {
			change.Departed = append(change.Departed, &feedv1.Departed{
				Name: instance.GetName(), Incarnation: instance.GetIncarnation(), Released: released,
			})
		}
	}
	k.withdraw(now, change)
	joined := k.admit(k.joining(now, view, present), change.GetInstances())
	if len(change.Departed) == 0 && len(joined) == 0 && !moved {
		return nil
	}
	change.Instances = append(change.Instances, joined...)
	slices.SortFunc(change.Instances, func(a, b *feedv1.Instance) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return change
}

// Lasts reports whether no instance of view can time out by the given time. It is false while this leader has not
// heard from one of them, because Inherit may bring that timeout forward.
func (k *Detector) Lasts(until time.Duration, view *feedv1.View) bool {
	return !slices.ContainsFunc(view.GetInstances(), func(i *feedv1.Instance) bool {
		h, ok := k.heard[processOf(i)]
		return !ok || until-h.at > k.silence+Margin
	})
}

func (k *Detector) unreachable(instance *feedv1.Instance) bool {
	return k.heard[processOf(instance)].unreachable
}

// far reports whether an instance's round trip exceeds that of a reachable one among others by more than
// a share of the excess that farMargin describes.
func (k *Detector) far(instance *feedv1.Instance, others []*feedv1.Instance, percent time.Duration) bool {
	h := k.heard[processOf(instance)]
	return h.measured && slices.ContainsFunc(others, func(i *feedv1.Instance) bool {
		other := k.heard[processOf(i)]
		return other.reachable && other.measured && h.trip-other.trip > (other.trip+farMargin)*percent/100
	})
}

// withdraw removes the members that are unreachable or far, in favour of those that are reachable and have not missed
// a heartbeat. They are not released, because they acknowledge keepalives until they learn of the change.
func (k *Detector) withdraw(now time.Duration, change *journalv1.ViewChange) {
	able := slices.DeleteFunc(slices.Clone(change.GetInstances()), func(i *feedv1.Instance) bool {
		h := k.heard[processOf(i)]
		return !h.reachable || now-h.at > k.silence/2
	})
	change.Instances = slices.DeleteFunc(change.Instances, func(i *feedv1.Instance) bool {
		leaves := len(able) > 0 && k.unreachable(i) || k.far(i, able, 100)
		if leaves {
			change.Departed = append(change.Departed, &feedv1.Departed{Name: i.GetName(), Incarnation: i.GetIncarnation()})
		}
		return leaves
	})
}

// admit returns the candidates that do not stay passive beside the members and each other.
func (k *Detector) admit(candidates, members []*feedv1.Instance) []*feedv1.Instance {
	all := slices.Concat(members, candidates)
	lastResort := len(members) == 0 && !slices.ContainsFunc(candidates, func(i *feedv1.Instance) bool { return !k.unreachable(i) })
	return slices.DeleteFunc(candidates, func(i *feedv1.Instance) bool { return !lastResort && k.unreachable(i) || k.far(i, all, 50) })
}

// prune forgets lease-service processes (incarnations) that are not members and have been silent for so long
// that none of their messages can still be in flight.
func (k *Detector) prune(now time.Duration, view *feedv1.View) {
	stale := func(p process, at time.Duration) bool {
		inView := slices.ContainsFunc(view.GetInstances(), func(i *feedv1.Instance) bool { return processOf(i) == p })
		return !inView && now-at > 30*k.silence
	}
	maps.DeleteFunc(k.heard, func(p process, h heard) bool { return stale(p, h.at) })
	maps.DeleteFunc(k.closed, stale)
}

// judge reports whether an instance stays in the membership and, if not, whether it has certainly stopped
// acknowledging keepalives (released).
func (k *Detector) judge(now time.Duration, instance *feedv1.Instance, view *feedv1.View) (stays, released bool) {
	h, ok := k.heard[processOf(instance)]
	last := k.since
	if ok {
		last = max(last, h.at)
	}
	switch {
	case ok && h.leaving:
		return false, true
	case now-last > k.silence+Margin && now-k.led > k.grace:
		return false, true
	case k.succeeded(now, instance):
		return false, false
	case k.vanished(now, processOf(instance)) && k.anyRemains(now, view):
		return false, false
	}
	return true, false
}

// vanished reports whether a process has lost its connection, and has neither replaced it in time nor sent a
// heartbeat since.
func (k *Detector) vanished(now time.Duration, p process) bool {
	at, closed := k.closed[p]
	deadline := at + k.reconnect
	return closed && now > deadline && k.heard[p].at <= deadline
}

// active reports whether a process that this leader has heard from is still sending heartbeats.
func (k *Detector) active(now time.Duration, p process) bool {
	h := k.heard[p]
	return !h.leaving && now-h.at <= k.silence && !k.vanished(now, p)
}

// anyRemains reports whether any process could take over the leases of one that has vanished. Otherwise removing
// that one early would gain nothing, and would interrupt it if it is alive after all.
func (k *Detector) anyRemains(now time.Duration, view *feedv1.View) bool {
	for p := range k.heard {
		if k.active(now, p) {
			return true
		}
	}
	return slices.ContainsFunc(view.GetInstances(), func(i *feedv1.Instance) bool {
		_, known := k.heard[processOf(i)]
		_, closed := k.closed[processOf(i)]
		return !known && !closed // it is looking for this new leader
	})
}

// succeeded reports whether a process that is preferred for the instance's name is sending heartbeats, as after a restart.
// A silent process does not count, however high its incarnation, because that comes from a clock that may have been set back since.
func (k *Detector) succeeded(now time.Duration, instance *feedv1.Instance) bool {
	for p, h := range k.heard {
		if p.name == instance.GetName() && k.preferred(h.instance, instance) && k.active(now, p) {
			return true
		}
	}
	return false
}

// preferred reports whether a rather than b should have the name that they share: the later one, unless they run at
// different addresses and proxies reach only one.
func (k *Detector) preferred(a, b *feedv1.Instance) bool {
	if a.GetAddress() != b.GetAddress() && k.unreachable(a) != k.unreachable(b) {
		return k.unreachable(b)
	}
	return a.GetIncarnation() > b.GetIncarnation()
}

// joining returns the live instances that are not members, with only the preferred process for each name.
func (k *Detector) joining(now time.Duration, view *feedv1.View, present map[string]bool) []*feedv1.Instance {
	known := map[process]bool{}
	for _, instance := range view.GetInstances() {
		known[processOf(instance)] = true
	}
	best := map[string]*feedv1.Instance{}
	for p, h := range k.heard {
		if known[p] || present[p.name] || !k.active(now, p) {
			continue
		}
		if other := best[p.name]; other == nil || k.preferred(h.instance, other) {
			best[p.name] = h.instance
		}
	}
	return slices.Collect(maps.Values(best))
}
