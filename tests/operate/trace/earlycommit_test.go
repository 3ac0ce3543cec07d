package trace

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// The trace names the follower that has answered, and still has the leader's stages.
func TestAWriteThatAFollowerAnswers(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := newRig(t, false, []string{rarely, "--warning-unary-request-duration=20ms"})
		for _, follower := range r.followers {
			r.moveAway(follower, 10*time.Millisecond)
		}
		r.put(t, "second") // its response says that followers commit early
		slowDisks(3*slowSync, r.followers...)
		slowDisks(slowSync, r.proxy) // the other follower's acknowledgement would let the leader answer first
		spans := r.explains(t, func() { r.put(t, key) }, "fsync", r.proxy)

		require.Equal(t, "overtaken", only(t, having(spans, "holdfast.stage", "attempt")).get("holdfast.outcome"))
		require.Contains(t, only(t, having(spans, "holdfast.key", key)).events, "early_answer "+r.proxy)
	})
}
