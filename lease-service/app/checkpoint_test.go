package app_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The remaining TTL of a long lease that is not renewed is checkpointed every five minutes, so that the next owner
// continues the countdown. A keepalive is acknowledged after the checkpoint is cleared, and restores the full TTL.
func TestCheckpointsAreRecorded(t *testing.T) {
	overBoth(t, func(t *testing.T, r *rig) {
		const ttl, renews = 1500, 8
		a := r.start("a")
		r.node.grant(7, ttl)
		r.node.grant(renews, ttl)
		granted := time.Now()
		remaining := func(id int64) int64 {
			r.node.mu.Lock()
			defer r.node.mu.Unlock()
			return r.node.leases[id].GetRemainingTtlS()
		}
		for range 7 {
			time.Sleep(2 * time.Minute)
			require.Equal(t, renewed, a.keepAlive(renews).GetOutcome())
			require.Zero(t, remaining(renews), "what is renewed costs the consensus tier nothing")
		}
		require.InDelta(t, ttl-10*60, remaining(7), 5, "after ten minutes, the second record")
		require.GreaterOrEqual(t, remaining(7), int64(ttl)-600)

		a.stop()
		b := r.start("b")
		expires(t, r, 7, granted.Add(ttl*time.Second), granted.Add((ttl+300+10)*time.Second))

		last := time.Now()
		until(t, 6*time.Minute, "recorded", func() bool { return remaining(renews) > 0 })
		require.Equal(t, renewed, b.keepAlive(renews).GetOutcome())
		require.Zero(t, remaining(renews))
		renewedAt := time.Now()
		b.stop()
		r.start("c")
		expires(t, r, renews, renewedAt.Add(ttl*time.Second), last.Add((ttl+300+700)*time.Second))
	})
}

// A checkpoint that arrives after its call was abandoned shortens no lease, neither after an
// acknowledged keepalive nor after the ID was granted again.
func TestLateRecord(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		const ttl = 900
		a := r.start("a")
		r.node.grant(7, ttl)
		r.node.set(func(f *faults) { f.records = true })
		until(t, 6*time.Minute, "a record is held up", func() bool { return len(r.node.held()) > 0 })
		require.Equal(t, renewed, a.keepAlive(7).GetOutcome())
		at := time.Now()
		r.node.late()
		a.stop()
		r.start("b")
		expires(t, r, 7, at.Add(ttl*time.Second), at.Add((ttl+300+10)*time.Second))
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
