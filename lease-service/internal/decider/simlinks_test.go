package decider_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
)

// TestRenewedLeasesSurviveLinkFaults cuts owners off for up to 3 s at a time, and takes them out of
// the view as unreachable. No lease may expire while its client renews it, whether or not the
// keepalives arrive. Abandoned leases must expire while the faults go on.
func TestRenewedLeasesSurviveLinkFaults(t *testing.T) {
	t.Parallel()
	const renewed, abandoned = 16, 8
	for _, seed := range seeds(t) {
		w := newEmptyWorld(t, seed, false, names[:3], checkpoint)
		w.clients = false // no ID is granted again
		w.run(5 * time.Second)
		for id := int64(1); id <= renewed; id++ {
			w.renewOnSchedule(id, w.add(id, time.Duration(2+id%4)*time.Second))
		}
		w.run(3 * time.Second)
		w.flapLinks()
		for range 3 {
			for id := int64(renewed + 1); id <= renewed+abandoned; id++ {
				w.add(id, 5*time.Second)
			}
			w.run(2*5*time.Second + 5*time.Second + time.Duration(assignment.GraceMax))
			for id := int64(1); id <= renewed+abandoned; id++ {
				require.Equal(t, id <= renewed, w.leases[id] != nil, "whether lease %d exists at %v (-seed %d)", id, w.now, seed)
			}
		}
	}
}

// flapLinks starts one fault after another, each with a random owner.
func (w *world) flapLinks() {
	p := w.processes[w.rand.IntN(len(w.processes))]
	fault := &p.cut
	if w.chance(25) {
		fault = &p.unreachable
	}
	*fault = true
	w.after(w.between(100*time.Millisecond, 3*time.Second), func() {
		*fault = false
		w.after(w.between(time.Second, 3*time.Second), w.flapLinks)
	})
}

// renewOnSchedule simulates clientv3, which checks every 500 ms whether a third of the TTL has
// passed, and a proxy that retries at the current owner until the keepalive is acknowledged.
func (w *world) renewOnSchedule(id int64, r *record) {
	var retry func()
	acknowledged := false
	retry = func() {
		if acknowledged || w.leases[id] != r {
			return
		}
		sent, p := w.now, w.named(w.owner(id).GetName())
		w.toStart(p, p.starts, func() {
			if verdict, _ := p.core.KeepAlive(p.clock(), p.clock(), id); verdict == decider.Known && !acknowledged {
				acknowledged, r.sent, r.renewed = true, sent, w.now
				w.renewOnSchedule(id, r)
			}
		})
		w.after(w.between(200*time.Millisecond, 400*time.Millisecond), retry)
	}
	w.after(r.ttl/3+w.between(0, 500*time.Millisecond), retry)
}
