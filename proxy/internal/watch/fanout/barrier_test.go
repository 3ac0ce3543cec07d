package fanout

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/simtime"
)

// Who asks while a barrier is under way waits for the next one, which all of them share.
func TestBarriersAreShared(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var rounds atomic.Int64
		release := make(chan error)
		f := NewBarriers(func(context.Context) (watch.Barrier, error) {
			n := rounds.Add(1)
			return watch.Barrier{CompactRevision: n}, <-release
		})
		got := make(chan watch.Barrier, 8)
		ask := func() {
			barrier, err := f.Wait(t.Context())
			if err == nil {
				got <- barrier
			}
		}
		go ask()
		synctest.Wait()
		for range 3 {
			go ask()
		}
		synctest.Wait()
		require.EqualValues(t, 1, rounds.Load())
		release <- nil
		require.EqualValues(t, 1, (<-got).CompactRevision)
		synctest.Wait()
		release <- nil
		for range 3 {
			require.EqualValues(t, 2, (<-got).CompactRevision, "taken after they asked")
		}
		// A failed barrier returns the error to its waiters, and the next one starts afresh.
		failed := make(chan error, 1)
		go func() { _, err := f.Wait(t.Context()); failed <- err }()
		release <- errors.New("no leader")
		require.ErrorContains(t, <-failed, "no leader")
		// One who goes away does not take the barrier along.
		gone, cancel := context.WithCancel(t.Context())
		go func() { _, err := f.Wait(gone); failed <- err }()
		synctest.Wait()
		go ask()
		synctest.Wait()
		cancel()
		require.ErrorIs(t, <-failed, context.Canceled)
		release <- nil
		release <- nil
		require.EqualValues(t, 5, (<-got).CompactRevision)
	})
}
