package calls

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// Stream sends two parts with the member's ID, 5 s apart. It waits with the first while the member refuses calls.
func (m *member) Stream(_ *consensusv1.StreamCall, stream consensusv1.Consensus_StreamServer) error {
	ctx := stream.Context()
	for m.refuses.Load() {
		if time.Sleep(100 * time.Millisecond); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if err := stream.Send(&consensusv1.StreamPart{Revision: int64(m.id)}); err != nil {
		return err
	}
	time.Sleep(5 * time.Second)
	return stream.Send(&consensusv1.StreamPart{Revision: int64(m.id)})
}

// A leader that is cut off from its followers still answers the proxy, but confirms no read. One that has only
// handed over the leadership keeps its reads. The proxy learns of the new leader after 2 s.
func TestAStreamedReadLeavesAFormerLeaderThatSendsNothing(t *testing.T) {
	for firstPartAfter, sender := range map[time.Duration]int64{time.Second: 1, 3 * time.Second: 1, time.Hour: 2} {
		t.Run(firstPartAfter.String(), func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				c, former, next := followed(t)
				former.leader.Store(1)
				former.refuses.Store(true)
				defer time.AfterFunc(firstPartAfter, func() { former.refuses.Store(false) }).Stop()
				time.AfterFunc(1500*time.Millisecond, func() { former.leader.Store(0); next.elections.Add(1); next.leader.Store(2) })
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var got []int64
				call := &Call{Class: routing.Linearizable, Work: routing.Control, NoServerTimeout: true}
				require.NoError(t, c.Stream(ctx, call, func(part *consensusv1.StreamPart) error {
					got = append(got, part.GetRevision())
					return nil
				}))
				require.Equal(t, []int64{sender, sender}, got)
			})
		})
	}
}
