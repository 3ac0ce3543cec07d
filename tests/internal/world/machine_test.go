package world_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// If members ticked together, two of them would campaign at the same instant in every tenth election.
func TestMachinesTickAtDifferentInstants(t *testing.T) {
	const machines, tick, vote = 20, 100 * time.Millisecond, 2 * time.Millisecond
	sim.Parallel(t, func(t *testing.T) {
		began, ticked := time.Now(), make(chan time.Duration)
		var offsets []time.Duration
		for i := range machines {
			go func() {
				world.Current().Become(t.Context(), fmt.Sprint("m", i))
				ticker := clock.Boottime{}.NewTicker(tick)
				defer ticker.Stop()
				<-ticker.C()
				<-ticker.C() // a timer's goroutine, which belongs to no process, has scheduled this one
				ticked <- time.Since(began) % tick
			}()
			offsets = append(offsets, <-ticked)
		}

		slices.Sort(offsets)
		offsets = append(offsets, offsets[0]+tick)
		for i := range machines {
			require.Greater(t, offsets[i+1]-offsets[i], vote, "the offsets are %v", offsets)
		}
	})
}
