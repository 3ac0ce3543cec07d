package fanout

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// Barriers overlap up to a limit. Further callers wait for the next one, which all of them share.
func TestBarriersAreShared(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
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
		occupy := func() {
			for range barriersMax {
				before := rounds.Load()
				f.Then(t.Context(), func(watch.Barrier, error) {})
				synctest.Wait()
				require.Equal(t, before+1, rounds.Load(), "it starts at once")
			}
		}
		releaseAll := func() {
			for range barriersMax + 1 {
				release <- nil
			}
			synctest.Wait()
		}
		occupy()
		for range 3 {
			go ask()
		}
		synctest.Wait()
		require.EqualValues(t, barriersMax, rounds.Load())
		releaseAll()
		for range 3 {
			require.EqualValues(t, barriersMax+1, (<-got).CompactRevision, "taken after they asked")
		}
		// A failed barrier returns the error to its waiters, and the next one starts afresh.
		failed := make(chan error, 1)
		go func() { _, err := f.Wait(t.Context()); failed <- err }()
		release <- errors.New("no leader")
		require.ErrorContains(t, <-failed, "no leader")
		synctest.Wait()
		// A caller that leaves does not end the barrier of the others.
		occupy()
		gone, cancel := context.WithCancel(t.Context())
		go func() { _, err := f.Wait(gone); failed <- err }()
		synctest.Wait()
		go ask()
		synctest.Wait()
		cancel()
		require.ErrorIs(t, <-failed, context.Canceled)
		releaseAll()
		require.Equal(t, rounds.Load(), (<-got).CompactRevision)
	})
}
