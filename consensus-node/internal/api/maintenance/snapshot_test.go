package maintenance

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
)

// The sender of a snapshot pauses after a fixed number of bytes, but only if entries arrived meanwhile.
func TestSnapshotYieldsToWrites(t *testing.T) {
	const snapshot = 5*pauseEveryBytes + 1000
	send := func(comes bool) (pauses, bytes int) {
		index := uint64(7)
		w := &snapshotWriter{
			hash: sha256.New(), left: snapshot, index: index, since: time.Now(),
			send: func(message proto.Message, _ int64) error { bytes += proto.Size(message); return nil },
			applied: func() uint64 {
				if comes {
					index++
				}
				return index
			},
			pause: func(d time.Duration) error {
				require.LessOrEqual(t, d, pauseMax)
				pauses++
				return nil
			},
		}
		_, err := w.Write(make([]byte, snapshot))
		require.NoError(t, err)
		require.NoError(t, w.finish())
		return pauses, bytes
	}
	busy, busyBytes := send(true)
	quiet, quietBytes := send(false)
	require.Equal(t, 5, busy)
	require.Zero(t, quiet)
	require.Greater(t, busyBytes, snapshot)
	require.Equal(t, busyBytes, quietBytes)
}
