package fetch

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// newFetcher returns the Fetcher of a process with a memory limit of 80 MiB. It cannot identify clients.
func newFetcher() *Fetcher { return New(Config{Responses: NewBudget(memory.NewBudget(80<<20), nil)}) }

func get() *calls.Call { return &calls.Call{Class: routing.Linearizable, Work: routing.Key} }

// All reads of a burst are sent before the first response shows that they are large.
func TestABurstOfReadsAsksForEstimates(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r := newFetcher()
		for range 2 {
			const burst = 100
			limits, answered := make(chan int64, burst), make(chan struct{})
			var reads sync.WaitGroup
			for range burst {
				reads.Go(func() {
					_, err := r.Do(t.Context(), get(), func(_ context.Context, call *calls.Call) (*consensusv1.Answer, error) {
						limits <- call.ResponseBytesMax
						<-answered
						return &consensusv1.Answer{}, nil
					})
					assert.NoError(t, err)
				})
				synctest.Wait()
			}
			close(answered)
			reads.Wait()
			counts := map[int64]int{}
			for range burst {
				counts[<-limits]++
			}
			require.Equal(t, map[int64]int{0: 10, SmallBytesMax: 90}, counts)
		}
	})
}

func TestASmallResponseAllocatesNothing(t *testing.T) {
	r, ctx, answer := newFetcher(), t.Context(), &consensusv1.Answer{Response: make([]byte, SmallBytesMax)}
	do := func(context.Context, *calls.Call) (*consensusv1.Answer, error) { return answer, nil }
	for _, call := range []*calls.Call{get(), {Class: routing.Write}} {
		require.Zero(t, testing.AllocsPerRun(100, func() {
			if reply, err := r.Do(ctx, call, do); err != nil || reply.Charged != nil {
				t.Errorf("got %v and the charge %v, want neither", err, reply.Charged)
			}
		}))
	}
}
