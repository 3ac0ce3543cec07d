package propose_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// crowd is a packer on saturated CPUs whose last writers were all just answered.
type crowd struct {
	raft             raft
	packer           *propose.Packer
	spare, following atomic.Bool
	answered         int // entries
}

func newCrowd(t *testing.T, writers int) *crowd {
	t.Helper()
	c, began := &crowd{}, time.Now()
	c.packer = propose.New(propose.Config{
		Raft: &c.raft, FirstID: 1 << 32, Timeout: timeout, Now: func() time.Duration { return time.Since(began) },
		Follows: c.following.Load, Saturated: func() bool { return !c.spare.Load() },
	})
	for range writers {
		c.submit(propose.Write{Command: put(10)})
	}
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	go func() { _ = c.packer.Run(ctx) }()
	require.Equal(t, []int{writers}, c.answer())
	return c
}

func (c *crowd) submit(w propose.Write) {
	w.Done = func(propose.Outcome) {}
	c.packer.Submit(w)
}

// puts come one by one: the packer could propose each.
func (c *crowd) puts(n int) {
	for range n {
		c.submit(propose.Write{Command: put(10)})
		synctest.Wait()
	}
}

// answer applies what was proposed since it last did, and gives the writes of each entry.
func (c *crowd) answer() []int {
	synctest.Wait()
	sizes := c.raft.sizes()[c.answered:]
	for range sizes {
		for _, id := range c.raft.ids(c.answered) {
			c.packer.Resolve(apply.Outcome{ID: id})
		}
		c.answered++
	}
	return sizes
}

func TestWritersThatWereAnsweredTogetherShareTheNextEntry(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newCrowd(t, 100)
		c.puts(79)
		require.Empty(t, c.answer())
		c.puts(21)
		require.Equal(t, []int{80}, c.answer(), "the last ones are not waited for")
		c.puts(59)
		require.Empty(t, c.answer(), "they wait for the first, which come again")
		c.puts(1)
		require.Equal(t, []int{80}, c.answer())
	})
}

func TestWritersThatHaveGoneAreForgotten(t *testing.T) {
	for writers, wait := range map[int]time.Duration{20: 20 * propose.LingerPerWriter, 1000: propose.LingerMax} {
		testutil.Simulate(t, func(t *testing.T) {
			c := newCrowd(t, writers)
			c.puts(1)
			time.Sleep(wait - time.Nanosecond)
			c.puts(1)
			require.Empty(t, c.answer())
			time.Sleep(time.Nanosecond)
			require.Equal(t, []int{2}, c.answer(), "the time counts from the first")
			waits := 0
			for c.puts(1); len(c.answer()) == 0; c.puts(1) {
				waits++
				require.Less(t, waits, 40)
				time.Sleep(wait)
				require.Equal(t, []int{1}, c.answer())
			}
		})
	}
}

func TestACrowdThatFellIntoHalvesComesTogetherAgain(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newCrowd(t, 100)
		c.puts(50)
		time.Sleep(propose.LingerMax)
		require.Equal(t, []int{50}, c.answer())
		c.puts(50)
		require.Empty(t, c.answer())
		c.puts(26)
		require.Len(t, c.answer(), 1)
	})
}

func TestWhatDoesNotWaitForOtherWriters(t *testing.T) {
	revoke := urgentCommands()["revoke"]
	for name, test := range map[string]struct {
		writers int
		do      func(*crowd)
		want    []int
	}{
		"spare CPUs":          {100, func(c *crowd) { c.spare.Store(true); c.puts(1) }, []int{1}},
		"no leader":           {100, func(c *crowd) { c.following.Store(true); c.puts(1) }, []int{1}},
		"few writers":         {propose.LingerWritersMin - 1, func(c *crowd) { c.puts(1) }, []int{1}},
		"an urgent write":     {100, func(c *crowd) { c.puts(3); c.submit(propose.Write{Command: revoke}) }, []int{4}},
		"one that goes alone": {100, func(c *crowd) { c.submit(propose.Write{Command: put(1), Exclusive: true}) }, []int{1}},
		"those before one that goes alone": {100, func(c *crowd) {
			c.puts(3)
			c.submit(propose.Write{Command: put(1), Exclusive: true})
		}, []int{3, 1}},
		"the first after a pause": {100, func(c *crowd) { time.Sleep(time.Second); c.puts(1) }, []int{1}},
		"a full entry":            {100, func(c *crowd) { c.submit(propose.Write{Command: put(propose.PackBytesMax)}) }, []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				c := newCrowd(t, test.writers)
				test.do(c)
				require.Equal(t, test.want, c.answer())
			})
		})
	}
}

func TestAnEntryIsExpectedForAMomentAfterWritersWaitedForEachOther(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		require.False(t, newCrowd(t, propose.LingerWritersMin-1).packer.Expects())
		c := newCrowd(t, propose.LingerWritersMin)
		time.Sleep(propose.LingerMax - 1)
		require.True(t, c.packer.Expects())
		time.Sleep(time.Nanosecond)
		require.False(t, c.packer.Expects())
		c.spare.Store(true)
		c.puts(propose.LingerWritersMin)
		require.False(t, c.packer.Expects(), "the CPUs are not saturated")
	})
}

// With far members or slow disks, many packs are in flight although the CPUs are idle.
func TestAWriteWaitsForOtherPacksOnlyOnSaturatedCPUs(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newCrowd(t, 1)
		spaced := func(writes int) {
			for range writes {
				time.Sleep(5 * time.Millisecond)
				c.puts(1)
			}
		}
		spaced(5)
		require.Equal(t, []int{1, 1}, c.answer())
		require.Equal(t, []int{3}, c.answer())

		c.spare.Store(true)
		spaced(5)
		require.Equal(t, []int{1, 1, 1, 1, 1}, c.answer())
	})
}

func TestABurstSharesAPackOnIdleCPUs(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newCrowd(t, 1)
		c.spare.Store(true)
		c.puts(10)
		time.Sleep(time.Millisecond)
		require.Equal(t, []int{1, 1, 8}, c.answer())
	})
}
