package app_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A lease is checkpointed only once a move has restarted it, so that later owners continue the countdown. A keepalive
// is acknowledged after the checkpoint is cleared, and the next move then restarts the lease again.
func TestCheckpointsAreRecorded(t *testing.T) {
	overBoth(t, func(t *testing.T, r *rig) {
		const ttl, renews = 600, 8
		a := r.start("a")
		r.node.grant(7, ttl)
		r.node.grant(renews, ttl)
		remaining := func(id int64) int64 {
			r.node.mu.Lock()
			defer r.node.mu.Unlock()
			return r.node.leases[id].GetRemainingTtlS()
		}
		for range 4 {
			time.Sleep(2 * time.Minute)
			require.Equal(t, renewed, a.keepAlive(renews).GetOutcome())
			require.Zero(t, remaining(renews), "what is renewed costs the consensus tier nothing")
			require.Zero(t, remaining(7), "nor does a lease that stays with its owner")
		}

		a.stop()
		restarted := time.Now()
		b := r.start("b")
		time.Sleep(4 * time.Minute)
		require.InDelta(t, ttl-4*60, remaining(7), 60, "the checkpoint follows the countdown")
		require.Positive(t, remaining(renews))
		require.Equal(t, renewed, b.keepAlive(renews).GetOutcome())
		require.Zero(t, remaining(renews))

		time.Sleep(time.Minute)
		b.stop()
		restartedAgain := time.Now()
		r.start("c")
		expires(t, r, 7, restarted.Add(ttl*time.Second), restarted.Add((ttl+5)*time.Second))
		expires(t, r, renews, restartedAgain.Add(ttl*time.Second), restartedAgain.Add((ttl+5)*time.Second))
	})
}

// A checkpoint that arrives after its call was abandoned does not shorten a lease whose keepalive was acknowledged
// in the meantime.
func TestLateRecord(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		const ttl = 900
		first := r.start("a")
		r.node.grant(7, ttl)
		first.stop()
		b := r.start("b")
		time.Sleep(time.Minute)
		r.node.set(func(f *faults) { f.records = true })
		until(t, 6*time.Minute, "a record is held up", func() bool { return len(r.node.held()) > 0 })
		require.Equal(t, renewed, b.keepAlive(7).GetOutcome())
		at := time.Now()
		r.node.late()
		r.node.set(func(f *faults) { f.records = false })
		b.stop()
		r.start("c")
		expires(t, r, 7, at.Add(ttl*time.Second), at.Add((ttl+10)*time.Second))
	})
}

// A checkpoint is cleared before a keepalive is acknowledged.
func TestCheckpointIsClearedFirst(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		i := r.start("a")
		r.node.grant(7, 60)
		r.node.checkpoint(7, 10)
		synctest.Wait() // an owner has either written a checkpoint itself, or has seen it before it took over
		require.Equal(t, renewed, i.keepAlive(7).GetOutcome())
		r.node.mu.Lock()
		defer r.node.mu.Unlock()
		require.Zero(t, r.node.leases[7].GetRemainingTtlS())
	})
}
