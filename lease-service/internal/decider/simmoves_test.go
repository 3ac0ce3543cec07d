package decider_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// newQuietWorld returns a world without faults or leases whose instances have started and use the product's checkpoint interval.
func newQuietWorld(t *testing.T, seed uint64, instances int) *world {
	t.Helper()
	w := newEmptyWorld(t, seed, false, names[:instances], checkpoint)
	w.clients = false
	w.run(5 * time.Second)
	return w
}

// grantAndRenew grants a lease and renews it as clientv3 does, after a third of the TTL and up to half a second, until a time. A keepalive is
// retried until it is acknowledged, as the proxy does.
func (w *world) grantAndRenew(id int64, ttl, until time.Duration) {
	r := w.add(id, ttl)
	var renew func(sent time.Duration)
	next := func() { w.after(ttl/3+w.between(0, 500*time.Millisecond), func() { renew(w.now) }) }
	renew = func(sent time.Duration) {
		if w.leases[id] != r || sent >= until {
			return
		}
		if p := w.named(w.owner(id).GetName()); p != nil && p.up {
			p.keepAlive(id, r, sent)
		}
		if r.sent == sent {
			next()
		} else {
			w.after(20*time.Millisecond, func() { renew(sent) })
		}
	}
	next()
}

// grantAndRenewMany grants 24 leases within a TTL. Their clients stop at random times within two more TTLs, a third of them at once.
func (w *world) grantAndRenewMany(ttl time.Duration) {
	for id := int64(1); id <= 24; id++ {
		w.after(w.between(0, ttl), func() { w.grantAndRenew(id, ttl, w.now+w.between(-ttl, 2*ttl)) })
	}
}

// TestLeasesEndWhileOwnersMove restarts instances for as long as there are leases. world.expire checks that none ends early.
func TestLeasesEndWhileOwnersMove(t *testing.T) {
	down := func(w *world) time.Duration { return w.between(20*time.Millisecond, 300*time.Millisecond) }
	stop := func(p *process) { p.leave(down(p.world)) }
	kill := func(p *process) { p.crash(down(p.world)) }
	first := func(do func(*process)) func(*world, int) { return func(w *world, _ int) { do(w.processes[0]) } }
	oneByOne := func(do func(*process)) func(*world, int) {
		return func(w *world, round int) { do(w.processes[round%len(w.processes)]) }
	}
	all := func(do func(*process)) func(*world, int) {
		return func(w *world, _ int) {
			for _, p := range w.processes {
				do(p)
			}
		}
	}
	for _, test := range []struct {
		name      string
		instances int
		move      func(w *world, round int)
	}{
		{"stop the only one", 1, first(stop)},
		{"kill the only one", 1, first(kill)},
		{"stop one", 3, first(stop)},
		{"kill one", 3, first(kill)},
		{"stop in turn", 3, oneByOne(stop)},
		{"kill in turn", 3, oneByOne(kill)},
		{"stop all", 3, all(stop)},
		{"kill all", 3, all(kill)},
		{"scale", 4, first(func(p *process) { p.leave(p.world.between(time.Second, 5*time.Second)) })},
		{"kill one for long", 3, first(func(p *process) { p.crash(p.world.between(time.Second, 5*time.Second)) })},
		{"elect", 3, func(w *world, _ int) { w.elect() }},
		{"elect and kill in turn", 3, func(w *world, round int) {
			w.elect()
			if round%2 == 1 {
				kill(w.processes[round%len(w.processes)])
			}
		}},
		{"kill in turn with the leader", 3, oneByOne(func(p *process) {
			kill(p)
			// The next leader started with the instance that has run longest, and knows no older checkpoint age.
			oldest := slices.MinFunc(p.world.processes, func(a, b *process) int { return int(a.startedAt - b.startedAt) })
			p.world.nodeStarted = oldest.startedAt
		})},
	} {
		t.Run(test.name, func(t *testing.T) {
			for _, ttl := range []time.Duration{2 * time.Second, 3 * time.Second, 10 * time.Second, 2 * time.Minute} {
				for _, period := range []time.Duration{time.Second, 1900 * time.Millisecond, 6 * time.Second, ttl*9/10 + time.Second} {
					w := newQuietWorld(t, seeds(t)[0], test.instances)
					w.scenario = fmt.Sprintf("a move every %v", period)
					w.lifetimeMax = 2*ttl + 5*time.Second
					w.grantAndRenewMany(ttl)
					for round, end := 0, w.now+ttl; w.now < end || len(w.leases) > 0; round++ {
						w.run(period + w.between(0, period/10))
						test.move(w, round)
					}
					require.Equal(t, 24, w.expired)
				}
			}
		})
	}
}

// TestPlannedMove checks that a graceful stop or a join restarts a lease once at most, and costs no live client
// its lease.
func TestPlannedMove(t *testing.T) {
	for name, test := range map[string]struct {
		instances int
		move      func(*world)
	}{
		"stop":                 {3, func(w *world) { w.processes[0].leave(time.Hour) }},
		"join":                 {2, func(w *world) { w.addProcess("c") }},
		"restart":              {3, func(w *world) { w.processes[0].leave(3 * time.Second) }},
		"restart the only one": {1, func(w *world) { w.processes[0].leave(50 * time.Millisecond) }},
	} {
		t.Run(name, func(t *testing.T) {
			for _, seed := range seeds(t) {
				for _, ttl := range []time.Duration{2 * time.Second, 10 * time.Second} {
					w := newQuietWorld(t, seed, test.instances)
					w.lifetimeMax = 2*ttl + removal + time.Second
					moveAt := w.now + ttl
					for id := int64(1); id <= 20; id++ {
						w.after(w.between(0, ttl), func() { w.grantAndRenew(id, ttl, moveAt+w.between(-ttl, time.Second)) })
					}
					for id := int64(21); id <= 24; id++ {
						w.grantAndRenew(id, ttl, time.Hour)
					}
					w.run(ttl)
					test.move(w)
					w.run(2*ttl + 4*time.Second)
					require.Len(t, w.leases, 4, "-seed %d", seed)
				}
			}
		})
	}
}

// TestRenewedLeasesCostNoEntries covers short TTLs, where clientv3 renews late, and TTLs above the checkpoint interval.
// An election restarts the leases, and costs no entries either.
func TestRenewedLeasesCostNoEntries(t *testing.T) {
	for _, ttlS := range []time.Duration{2, 3, 4, 5, 60, 1200} {
		ttl := ttlS * time.Second
		w := newQuietWorld(t, seeds(t)[0], 2)
		for id := int64(1); id <= 24; id++ {
			w.grantAndRenew(id, ttl, 100*time.Hour)
		}
		w.processes[0].leave(time.Second)
		w.run(ttl/2 + 5*time.Second)
		before := w.sequence()
		w.elect()
		w.run(max(ttl, time.Minute))
		require.Equal(t, before, w.sequence(), "TTL %v, -seed %d", ttl, w.seed)
		require.Len(t, w.leases, 24, "TTL %v, -seed %d", ttl, w.seed)
	}
}
