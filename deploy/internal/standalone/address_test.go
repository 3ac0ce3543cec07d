package standalone

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/simtime"
)

// The address changes when the process answers at another, not when somebody says so.
func TestTheAddressIsWhereTheProcessAnswers(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		listed, at, asked := "old:1", "old:1", 0
		var a address
		a.start([]string{"start:1"})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			_ = a.follow(ctx, func() []string {
				mu.Lock()
				defer mu.Unlock()
				return []string{listed, "old:1", "flag:1"}
			}, func(_ context.Context, one string) bool {
				mu.Lock()
				defer mu.Unlock()
				asked++
				return one == at
			})
		}()
		look := func(want string) {
			t.Helper()
			time.Sleep(2 * addressEvery)
			synctest.Wait()
			require.Equal(t, want, a.get())
		}
		look("old:1")
		require.Equal(t, 1, asked, "once it is sure nobody is asked")
		mu.Lock()
		listed = "new:1" // and the process is not there yet
		mu.Unlock()
		look("old:1")
		mu.Lock()
		at = "new:1"
		mu.Unlock()
		look("new:1")
		mu.Lock()
		listed, at = "other:1", "flag:1" // moved without a word to the cluster
		mu.Unlock()
		look("flag:1")
	})
}

// Of two addresses that the member list names, others may reach the one at which the process does not reach itself.
func TestTheAddressStaysAmongThoseListed(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var at atomic.Value
		at.Store("")
		var a address
		listed := []string{"public:1", "private:1"}
		a.start(listed)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			_ = a.follow(ctx, func() []string {
				return slices.Concat(listed, listed, []string{"flag:1"})
			}, func(_ context.Context, one string) bool { return one == at.Load() })
		}()
		for _, look := range []struct{ at, want string }{
			{"private:1", "public:1"},
			{"flag:1", "flag:1"}, // moved without a word to the cluster
			{"private:1", "private:1"},
			{"public:1", "public:1"},
		} {
			at.Store(look.at)
			time.Sleep(2 * addressEvery)
			synctest.Wait()
			require.Equal(t, look.want, a.get(), "it answers at %s", look.at)
		}
	})
}
