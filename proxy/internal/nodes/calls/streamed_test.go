package calls

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/services/simtime"
)

// Stream sends two parts with the member's ID, 5 s apart. The first is sent once the member leads.
func (m *member) Stream(_ *consensusv1.StreamCall, stream consensusv1.Consensus_StreamServer) error {
	ctx := stream.Context()
	for m.leader.Load() != m.id || m.refuses.Load() {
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

// A leader that is cut off from its followers still answers the proxy, but confirms no read.
func TestAStreamedReadLeavesAFormerLeaderUntilItsFirstPart(t *testing.T) {
	for cutOff, senders := range map[bool][]int64{true: {2, 2}, false: {1, 1}} {
		t.Run(fmt.Sprint("cut off=", cutOff), func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				c, former, next := followed(t)
				former.leader.Store(1)
				former.refuses.Store(cutOff)
				time.AfterFunc(1500*time.Millisecond, func() { former.leader.Store(0); next.elections.Add(1); next.leader.Store(2) })
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var got []int64
				call := &Call{Class: routing.Linearizable, Work: routing.Control, NoServerTimeout: true}
				require.NoError(t, c.Stream(ctx, call, func(part *consensusv1.StreamPart) error {
					got = append(got, part.GetRevision())
					return nil
				}))
				require.Equal(t, senders, got)
			})
		})
	}
}
