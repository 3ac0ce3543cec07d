package source

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// What one node no longer has another may still hold, which cannot be reached at the moment. It is waited for, but not for ever.
func TestCompactedIsBelievedWhenAllSaySo(t *testing.T) {
	gone, away := status.Error(codes.OutOfRange, "compacted"), errors.New("refused")
	for _, c := range []struct {
		name   string
		answer func(node string, passed time.Duration) error
		want   error
		most   time.Duration
	}{
		{"all say so", func(string, time.Duration) error { return gone }, ErrCompacted, 0},
		{"the other comes back and has it", func(node string, passed time.Duration) error {
			switch {
			case node == "a:1":
				return gone
			case passed < time.Second:
				return away
			}
			return nil
		}, nil, time.Second + 4*roundBackoff.Max},
		{"the other stays away", func(node string, _ time.Duration) error {
			if node == "a:1" {
				return gone
			}
			return away
		}, ErrCompacted, time.Duration(timeout) + 4*roundBackoff.Max},
	} {
		t.Run(c.name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				members := cluster.New(cluster.Config{Endpoints: []string{"a:1", "b:1"}, Log: slog.New(slog.DiscardHandler)})
				begun := time.Now()
				err := NewNodes(members, nil, "").rounds(t.Context(), 0, func(node string, _ time.Duration) error {
					return c.answer(node, time.Since(begun))
				})
				require.ErrorIs(t, err, c.want)
				require.LessOrEqual(t, time.Since(begun), c.most)
			})
		})
	}
}

// A revision that deleted a million keys takes every node longer than the initial timeout, and is
// still fetched. A node that refuses immediately does not extend the timeout for a silent one.
func TestTimeoutGrowsWithSilence(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := cluster.New(cluster.Config{Endpoints: []string{"a:1", "b:1"}, Log: slog.New(slog.DiscardHandler)})
		nodes, begun := NewNodes(members, nil, ""), time.Now()
		const takes = 5 * time.Second
		require.NoError(t, nodes.rounds(t.Context(), 0, func(_ string, timeout time.Duration) error {
			time.Sleep(min(takes, timeout))
			if timeout < takes {
				return errors.New("silent")
			}
			return nil
		}))
		require.Less(t, time.Since(begun), 2*(2+4)*time.Second+4*roundBackoff.Max+takes+time.Second)
		asked := 0
		require.NoError(t, nodes.rounds(t.Context(), 0, func(_ string, now time.Duration) error {
			require.Equal(t, time.Duration(timeout), now)
			if asked++; asked < 20 {
				return errors.New("refused")
			}
			return nil
		}))
	})
}
