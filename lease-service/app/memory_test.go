package app_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/memory"
)

// Without a majority, keepalives of unknown leases wait. A small budget holds few of them, and the others are sent back.
func TestWaitingKeepAlivesAndTimersAreInTheBudget(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		r.memory = memory.NewBudget(64 << 20)
		r.node.grant(1, 60)
		i := r.start("a")
		holds := func(holder string) func() bool { return func() bool { return r.memory.Held()[holder] > 0 } }
		i.until(time.Second, "the timers are reported", holds("lease_timers"))

		r.node.set(func(f *faults) { f.majority = true })
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stream, err := i.client.KeepAlives(ctx)
		require.NoError(t, err)
		batch := &leasev1.KeepAliveBatch{}
		for n := range 4000 {
			batch.KeepAlives = append(batch.KeepAlives, &leasev1.KeepAlive{Id: uint64(n + 1), Lease: int64(n + 2)})
		}
		began := time.Now()
		require.NoError(t, stream.Send(batch))
		answers, err := stream.Recv()
		require.NoError(t, err)
		require.Zero(t, time.Since(began))
		require.Equal(t, leasev1.Outcome_OUTCOME_UNAVAILABLE, answers.GetAnswers()[0].GetOutcome())
		i.until(time.Second, "the keepalives are reported", holds("lease_keepalives"))
		cancel()
		i.until(5*time.Second, "the keepalives have left", func() bool { return !holds("lease_keepalives")() })
	})
}
