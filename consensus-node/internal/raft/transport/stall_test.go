package transport

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestALargeEntryHasLongerToArrive(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		for bytes, want := range map[int]time.Duration{ackBytesMax: 50 * time.Second, 10 << 20: 410 * time.Second} {
			s, began := newSender(nil, nil, 10*time.Second, nil), time.Now()
			s.window.sent(bytes)
			s.watch(nil, func(err error) { require.ErrorIs(t, err, errStalled) })
			require.Equal(t, want, time.Since(began))
		}
	})
}
