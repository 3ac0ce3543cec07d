package app_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
)

// A client's revoke stops the acknowledgements; one that comes to nothing lets them go on: soon if its proxy says so, else later.
func TestStop(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		i := r.start("a")
		r.node.grant(7, 60)
		until(t, time.Second, "lease known", func() bool { return i.keepAlive(7).GetOutcome() == renewed })
		require.Equal(t, done, i.notify(stop, 7, 1))
		require.Equal(t, unavailable, i.keepAlive(7).GetOutcome())
		r.node.revoke(7)
		until(t, time.Second, "gone", func() bool { return i.keepAlive(7).GetOutcome() == notFound })

		r.node.grant(8, 60)
		require.Equal(t, done, i.notify(stop, 8, 2))
		require.Equal(t, unavailable, i.keepAlive(8).GetOutcome())
		until(t, 12*time.Second, "goes on", func() bool { return i.keepAlive(8).GetOutcome() == renewed })

		require.Equal(t, done, i.notify(stop, 8, 3))
		require.Equal(t, done, i.notify(resume, 8, 3))
		sent := time.Now()
		require.Equal(t, renewed, i.keepAlive(8).GetOutcome())
		require.Less(t, time.Since(sent), 200*time.Millisecond, "the proxy said that the revoke came to nothing")

		r.node.set(func(f *faults) { f.majority = true })
		time.Sleep(removal)
		require.Equal(t, unavailable, i.notify(stop, 8, 4), "who has no right does not know who has")
	})
}

// A revoke that may take longer than most, since elections do, is not met by an owner that acknowledges again.
func TestAStopLastsAsLongAsItsRevoke(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		i := r.start("a")
		r.node.grant(7, 60)
		require.Equal(t, done, i.ask(&leasev1.KeepAlive{Id: 1, Lease: 7, Ask: stop, Ticket: 1, RevokeMs: 25_000})[0].GetOutcome())
		time.Sleep(24 * time.Second)
		require.Equal(t, unavailable, i.keepAlive(7).GetOutcome())
		until(t, 3*time.Second, "goes on", func() bool { return i.keepAlive(7).GetOutcome() == renewed })
	})
}

// A stop returns the grant that it applies to and ends with that lease, however many revokes there
// are. Each revoke applies only to that grant.
func TestAStopEndsWithItsLease(t *testing.T) {
	overBoth(t, func(t *testing.T, r *rig) {
		i := r.start("a")
		grant := func(ttl int64) uint64 {
			r.node.grant(7, ttl)
			r.node.mu.Lock()
			defer r.node.mu.Unlock()
			return r.node.leases[7].GetGrantedSequence()
		}
		granted := grant(60)
		for _, ticket := range []uint64{1, 2, 2} {
			answer := i.ask(&leasev1.KeepAlive{Id: 1, Lease: 7, Ask: stop, Ticket: ticket})[0]
			require.Equal(t, done, answer.GetOutcome())
			require.Equal(t, granted, answer.GetGrantedSequence())
		}
		require.Equal(t, unavailable, i.keepAlive(7).GetOutcome())
		r.node.revoke(7)
		grant(2)
		until(t, 100*time.Millisecond, "renewed", func() bool { return i.keepAlive(7).GetOutcome() == renewed })

		// A revoke that is lost, and of which nothing more is heard, makes the lease live no longer.
		require.Equal(t, done, i.notify(stop, 7, 3))
		stopped := time.Now()
		time.Sleep(2200 * time.Millisecond)
		at, _ := r.node.gone(7)
		require.Greater(t, at.Sub(stopped), time.Second)
		grant(5)
		until(t, 100*time.Millisecond, "renewed", func() bool { return i.keepAlive(7).GetOutcome() == renewed })
	})
}

// A revoke that a gap in the feed hides has ended its stop all the same: the lease that is granted next is renewed at once.
func TestGapEndsRenewalBlocks(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		i := r.start("a")
		r.node.grant(7, 60)
		r.node.grant(8, 60)
		require.Equal(t, done, i.notify(stop, 7, 1))
		require.Equal(t, done, i.notify(stop, 8, 2))
		r.node.set(func(f *faults) { f.deaf = true })
		r.node.revoke(7)
		r.node.revoke(8)
		r.node.grant(8, 60)
		r.node.set(func(f *faults) { f.deaf = false })
		until(t, time.Second, "renewed", func() bool { return i.keepAlive(8).GetOutcome() == renewed })
		r.node.grant(7, 60)
		until(t, time.Second, "renewed", func() bool { return i.keepAlive(7).GetOutcome() == renewed })
	})
}

// A revoke of a lease that does not exist comes to nothing, and so it stops nothing: not the lease that is granted next under
// the same id.
func TestStopOfNoLease(t *testing.T) {
	overBoth(t, func(t *testing.T, r *rig) {
		i := r.start("a")
		refused := func(id int64) {
			require.Equal(t, notFound, i.notify(stop, id, uint64(id)))
			r.node.grant(id, 60)
			until(t, time.Second, "renewed", func() bool { return i.keepAlive(id).GetOutcome() == renewed })
		}
		refused(7)
		r.node.revoke(7)
		until(t, time.Second, "gone", func() bool { return i.keepAlive(7).GetOutcome() == notFound })
		refused(7)

		// A lease that the feed has not delivered yet exists, and is stopped.
		r.node.set(func(f *faults) { f.deaf, f.silent = true, true })
		r.node.grant(8, 60)
		require.Equal(t, done, i.notify(stop, 8, 8))
		r.node.set(func(f *faults) { f.deaf, f.silent = false, false })
		until(t, time.Second, "lease known", func() bool {
			remaining, err := i.client.Remaining(t.Context(), &leasev1.RemainingRequest{Leases: []int64{8}})
			return err == nil && remaining.GetRemaining()[0].GetOutcome() == renewed
		})
		require.Equal(t, unavailable, i.keepAlive(8).GetOutcome())

		// Without the proof nothing is said: it may exist.
		r.node.set(func(f *faults) { f.majority = true })
		require.Equal(t, unavailable, i.notify(stop, 9, 9))
	})
}
