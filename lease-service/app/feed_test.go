package app_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
)

// A node resends what the bus loses from its memory, or sends the table if it no longer has the
// changes. Without the bus, a node streams everything directly.
func TestGapsAreRepaired(t *testing.T) {
	for _, forgetful := range []bool{false, true} {
		inBubble(t, true, func(t *testing.T, r *rig) { gapsAreRepaired(t, r, forgetful) })
	}
}

func gapsAreRepaired(t *testing.T, r *rig, forgetful bool) {
	t.Helper()
	i := r.start("a")
	r.node.set(func(f *faults) { f.forgetful = forgetful })
	began := r.node.pages()
	r.node.pageMax = 3
	r.node.set(func(f *faults) { f.deaf, f.silent = true, true })
	for id := int64(1); id <= 10; id++ {
		r.node.grant(id, 60)
	}
	r.node.revoke(4)
	time.Sleep(time.Millisecond) // direct streams leave it out
	r.node.set(func(f *faults) { f.deaf, f.silent = false, false })
	until(t, time.Second, "table repaired", func() bool {
		remaining, err := i.client.Remaining(t.Context(), &leasev1.RemainingRequest{Leases: []int64{10}})
		require.NoError(t, err)
		return remaining.GetRemaining()[0].GetOutcome() == renewed
	})
	_, before, _ := r.node.count()
	for id := int64(1); id <= 10; id++ {
		if id != 4 {
			require.Equal(t, renewed, i.keepAlive(id).GetOutcome())
		}
	}
	_, after, _ := r.node.count()
	require.Equal(t, before, after, "no proof was needed")

	r.bus.SetDown(true)
	time.Sleep(2 * time.Second)
	r.node.grant(20, 60)
	until(t, 100*time.Millisecond, "delivered directly", func() bool { return i.keepAlive(20).GetOutcome() == renewed })
	r.node.set(func(f *faults) { f.silent = true })
	r.node.grant(21, 60)
	r.node.set(func(f *faults) { f.silent = false })
	until(t, time.Second, "read after the stream lost it", func() bool { return i.keepAlive(21).GetOutcome() == renewed })
	require.True(t, i.instance.Serving())
	require.Equal(t, forgetful, r.node.pages() > began)
}

// A lossless bus that becomes and stays slow delays no keepalive, however fast leases are granted.
// The instance fetches the missing changes from a node, and soon follows a node directly until the
// bus catches up.
func TestLateBus(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		i := r.start("a")
		r.node.grant(1, 600)
		until(t, 3*time.Second, "the bus alone is followed", func() bool { return r.node.streams() == 0 })
		ctx, cancel := context.WithCancel(t.Context())
		var granting sync.WaitGroup
		defer granting.Wait()
		defer cancel()
		granting.Go(func() {
			for id := int64(2); ctx.Err() == nil; id++ {
				r.node.grant(id, 600)
				if id < 200 { // no message comes much later than the one before
					r.node.set(func(f *faults) { f.late += 5 * time.Millisecond })
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
		renews := func(during, within time.Duration) {
			for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
				asked := time.Now()
				require.Equal(t, renewed, i.keepAlive(1).GetOutcome())
				require.LessOrEqual(t, time.Since(asked), within)
			}
		}
		renews(6*time.Second, 300*time.Millisecond)
		renews(5*time.Second, 20*time.Millisecond)
		r.node.set(func(f *faults) { f.late = 0 })
		until(t, 3*time.Second, "the bus alone is followed", func() bool { return r.node.streams() == 0 })
	})
}

// An instance that asks a member which lags does not join with what that has: it would own leases that it has never heard of.
func TestStartAtAMemberThatLags(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		r.node.set(func(f *faults) { f.stale = &consensusv1.LeaseTableResponse{LeaseMembership: &feedv1.View{}} })
		r.node.grant(7, 600)
		i := r.start("a")
		r.node.set(func(f *faults) { require.NotNil(t, f.stale, "the old table was read") })
		require.Equal(t, renewed, i.keepAlive(7).GetOutcome())
	})
}

// Without a bus an instance hears of each change once, whatever streams it hears them on, and reads the table at its start alone.
func TestChangesWithoutABus(t *testing.T) {
	inBubble(t, false, func(t *testing.T, r *rig) {
		r.node.pageMax = 3
		for id := int64(1); id <= 20; id++ {
			r.node.grant(id, 600)
		}
		i := r.start("a")
		read := r.node.pages()
		for id := int64(21); id < 1000; id++ {
			r.node.grant(id, 600)
			time.Sleep(5 * time.Millisecond)
			if id%100 == 0 {
				r.node.set(func(f *faults) { f.silent = true }) // a change is lost
				r.node.grant(-id, 600)
				r.node.set(func(f *faults) { f.silent = false })
			}
		}
		until(t, time.Second, "all is known", func() bool {
			return i.keepAlive(999).GetOutcome() == renewed && i.keepAlive(-900).GetOutcome() == renewed
		})
		require.Equal(t, read, r.node.pages())
	})
}
