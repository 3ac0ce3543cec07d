package authorize

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestHashAndVerify(t *testing.T) {
	h := NewHasher(4)
	hash, err := h.Hash(t.Context(), "secret")
	require.NoError(t, err)
	other, err := h.Hash(t.Context(), "other")
	require.NoError(t, err)
	for range 2 { // the second round finds the password remembered
		require.NoError(t, h.Verify(t.Context(), hash, "secret"))
		require.Equal(t, rpctypes.ErrGRPCAuthFailed, h.Verify(t.Context(), hash, "wrong"))
		require.Equal(t, rpctypes.ErrGRPCAuthFailed, h.Verify(t.Context(), other, "secret"))
		require.Equal(t, rpctypes.ErrGRPCAuthFailed, h.Verify(t.Context(), nil, ""))
	}
	_, err = h.Hash(t.Context(), strings.Repeat("x", 73))
	require.ErrorContains(t, err, "72 bytes")
	require.Equal(t, []int{10, 4, 31, 10}, []int{
		NewHasher(3).cost, NewHasher(4).cost, NewHasher(31).cost, NewHasher(32).cost,
	})
}

func TestOnlyFewRunAndFewWait(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), 4)
	require.NoError(t, err)
	testutil.Simulate(t, func(t *testing.T) {
		h := NewHasher(4)
		require.NoError(t, h.Verify(t.Context(), hash, "secret"))
		for range max(1, runtime.GOMAXPROCS(0)/2) {
			require.NoError(t, h.logins.acquire(t.Context()))
		}
		ctx, cancel := context.WithCancel(t.Context())
		results := make(chan error, waitingMax)
		for range waitingMax {
			go func() { results <- h.Verify(ctx, nil, "wrong") }()
		}
		synctest.Wait()
		require.Empty(t, results)
		require.NoError(t, h.Verify(ctx, hash, "secret"), "a remembered password does not queue")
		require.Equal(t, rpctypes.ErrGRPCRequestTooManyRequests, h.Verify(ctx, hash, "wrong"))
		require.Equal(t, rpctypes.ErrGRPCRequestTooManyRequests, h.Verify(ctx, hash, "secret"), "a second guess cannot bypass bcrypt")
		_, err := h.Hash(ctx, "new")
		require.NoError(t, err, "logins do not block a password change")
		cancel()
		for range waitingMax {
			require.ErrorIs(t, <-results, context.Canceled)
		}
	})
}
