package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// A disk that hangs gives no error. Its member leads no longer than that takes to show, and the others go on.
func TestALeaderWhoseDiskHangsGivesWay(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("a")
		old := c.leader()
		gate := make(chan struct{})
		old.log.hold(gate)
		goOn := sync.OnceFunc(func() { old.log.hold(nil); close(gate) })
		defer goOn()
		_, err := old.node.Propose(t.Context(), []byte("b"))
		require.NoError(t, err)
		time.Sleep(testTick * 9) // less than an election timeout
		require.Equal(t, old, c.leader())
		for ticks := 0; c.leader() == old; ticks++ {
			require.Less(t, ticks, 20)
			time.Sleep(testTick)
		}
		c.mustPut("c")
		goOn()
		require.Equal(t, []string{"a", "b", "c"}, values(c.agree().Rows))
	})
}

// write starts clients that each write sequentially through the current leader, until stop is called.
func (c *cluster) write(clients int) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var writing sync.WaitGroup
	for i := range clients {
		writing.Go(func() {
			for k := 0; ctx.Err() == nil; k++ {
				bounded, done := context.WithTimeout(ctx, 5*time.Second)
				_, _ = c.leader().put(bounded, fmt.Sprint(i, "-", k)) // refused while leadership moves
				done()
				time.Sleep(testTick + time.Duration(i)*testTick/10) // so that they come at different moments
			}
		})
	}
	return func() { cancel(); writing.Wait() }
}

// A disk that is slower than the others' holds up all that is answered, and all that waits for an index: its member does not go on leading.
func TestALeaderWhoseDiskIsSlowerGivesWay(t *testing.T) {
	for _, syncTime := range []time.Duration{900 * time.Millisecond, time.Second, 1100 * time.Millisecond} {
		bubble(t, func(t *testing.T) {
			c := newCluster(t, 1, 3, nil)
			c.mustPut("a")
			defer c.write(8)()
			old := c.leader()
			// The offsets keep syncs from ending at the instant of a tick or a write, when the order is random.
			time.Sleep(testTick + 3*time.Millisecond)
			old.log.slow(syncTime + 100*time.Microsecond)
			for ticks := 0; c.leader() == old; ticks++ {
				require.Less(t, ticks, 30, "syncs of %s", syncTime)
				time.Sleep(testTick)
			}
			next := c.leader()
			term := next.node.Status().Term
			for range 100 {
				time.Sleep(testTick)
				require.Equal(t, next, c.leader())
			}
			require.Equal(t, term, next.node.Status().Term)
		})
	}
}

// Two syncs that take half a second each are what a disk in a cloud does now and then.
func TestALeaderWhoseDiskHesitatesStays(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("a")
		defer c.write(8)()
		leader := c.leader()
		term := leader.node.Status().Term
		for _, syncTime := range []time.Duration{550 * time.Millisecond, 0, 0, 550 * time.Millisecond, 0, 0} {
			leader.log.slow(syncTime)
			for range 10 { // in which two slow syncs begin
				time.Sleep(testTick)
				require.Equal(t, term, c.leader().node.Status().Term)
			}
		}
	})
}

// If all disks are slow, the leader stays: no member would be faster, and elections take long.
func TestALeaderStaysWhereAllDisksAreSlow(t *testing.T) {
	first := testutil.Seed(t)
	for round := range uint64(5) {
		seed := first + round
		bubble(t, func(t *testing.T) {
			c := newCluster(t, seed, 3, nil)
			c.mustPut("a")
			defer c.write(8)()
			term := c.leader().node.Status().Term
			random := rand.New(rand.NewPCG(seed, 2))
			for range 600 {
				for _, m := range c.members {
					m.log.slow(time.Second + time.Duration(random.IntN(1000))*time.Millisecond)
				}
				time.Sleep(testTick)
				require.Equal(t, term, c.leader().node.Status().Term)
			}
		})
	}
}
