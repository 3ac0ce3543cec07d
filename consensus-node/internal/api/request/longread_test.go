package request

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/testutil"
)

const budgetBytes = 10 << 20

func idle() uint64 { return 0 }

// scheduledWork runs a read that needs the given CPU time, and returns how long it took.
func scheduledWork(ctx context.Context, s *scheduler, client uint64, cpu time.Duration) (time.Duration, error) {
	const step = slice / clockEvery
	began := time.Now()
	r, err := s.Begin(ctx, memory.Claim{Identity: client, Connection: client})
	if err != nil {
		return 0, err
	}
	defer r.End()
	for ; cpu > 0 && err == nil; cpu -= step {
		time.Sleep(step)
		err = r.Step()
	}
	return time.Since(began), err
}

func TestOnlyABusySingleCPUPauses(t *testing.T) {
	var calls atomic.Uint64
	busy := func() uint64 { return calls.Add(1) }
	for name, tc := range map[string]struct {
		processors int
		otherWork  func() uint64
		cpu, want  time.Duration
	}{
		"idle":             {1, idle, time.Second, time.Second},
		"busy":             {1, busy, time.Second, cpuShare*(time.Second-burstMax) + slice},
		"busy, short read": {1, busy, burstMax, burstMax},
		"busy, spare CPUs": {2, busy, time.Second, time.Second},
	} {
		testutil.Simulate(t, func(t *testing.T) {
			took, err := scheduledWork(
				t.Context(), newScheduler(memory.NewBudget(2*memoryShare*budgetBytes), tc.processors, tc.otherWork), 1,
				tc.cpu,
			)
			require.NoError(t, err)
			require.Equal(t, tc.want, took.Round(time.Microsecond), name)
		})
	}
}

func TestAFloodDelaysAnotherClientByItsShare(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		s := newScheduler(memory.NewBudget(2*memoryShare*budgetBytes), 2, idle)
		flooding, stop := context.WithCancel(t.Context())
		var flood sync.WaitGroup
		for range 100 {
			flood.Go(func() {
				if _, err := scheduledWork(flooding, s, 1, time.Hour); err == nil {
					t.Error("a cancelled read went on")
				}
			})
		}
		synctest.Wait()
		took, err := scheduledWork(t.Context(), s, 2, 10*time.Millisecond)
		require.NoError(t, err)
		require.Less(t, took, 35*time.Millisecond)
		stop()
		flood.Wait()
		require.Zero(t, s.CPU.Used())
	})
}

func TestMemory(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		s := newScheduler(memory.NewBudget(2*memoryShare*budgetBytes), 2, idle)
		_, err := s.Begin(t.Context(), memory.Claim{Cost: 100 * budgetBytes})
		require.ErrorContains(t, err, "does not fit into the server's memory limit")
		huge, err := s.Begin(t.Context(), memory.Claim{Cost: 5 * budgetBytes}) // more than the queue and the budget
		require.NoError(t, err)
		require.NoError(t, huge.Blocked(func() error {
			page, err := s.Begin(t.Context(), memory.Claim{Cost: unreservedBytes, Timeout: time.Second})
			require.NoError(t, err, "a page waits neither for memory nor for a blocked read's CPU")
			page.End()
			_, err = s.Begin(t.Context(), memory.Claim{Cost: unreservedBytes + 1, Timeout: time.Second})
			require.Equal(t, memory.ErrRefused, err)
			return nil
		}))
		huge.End()
		require.Zero(t, s.Memory.Used()+s.CPU.Used())
	})
}
