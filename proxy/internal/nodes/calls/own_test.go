package calls

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// reading is a node that is at work for each call until that is cancelled.
type reading struct {
	calls []func()
}

func (r *reading) Take(call *consensusv1.Call, answer func(*consensusv1.Call, *consensusv1.Answer)) uint64 {
	r.calls = append(r.calls, func() { answer(call, &consensusv1.Answer{Code: uint32(codes.Canceled)}) })
	return uint64(len(r.calls))
}

func (r *reading) Cancel(id uint64) { r.calls[id-1]() }

// The node of this process hears when a client has gone, and what it does for others goes on.
func TestTheOwnNodeHearsOfCancelledCalls(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, _, _ := followed(t)
		limits := batch.DefaultLimits()
		node := &own{taker: &reading{}, limits: &limits}
		c.nodes.Store("leader", node)
		c.nodes.Store("follower", node)
		ask := func() (context.CancelFunc, <-chan error) {
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { _, err := c.Ask(ctx, "leader", &Call{}); ended <- err }()
			synctest.Wait()
			return cancel, ended
		}
		leave, left := ask()
		leaveToo, stays := ask()
		leave()
		require.Equal(t, codes.Canceled, status.Code(<-left))
		synctest.Wait()
		require.EqualValues(t, 1, node.calls.Load())
		require.Empty(t, stays)
		leaveToo()
		<-stays
		synctest.Wait()
		require.Zero(t, node.calls.Load())
	})
}

// Puts that fill the node of this process keep out further ones, and no read: health checks are reads too.
func TestSmallCallsFindCapacityBesideLargeOnes(t *testing.T) {
	limits := batch.DefaultLimits()
	node := &own{taker: &reading{}, limits: &limits}
	_, err := node.Go(&consensusv1.Call{}, limits.QueueBytes, &flight{done: make(chan *flight, 1)})
	require.NoError(t, err)
	_, err = node.Go(&consensusv1.Call{}, 1<<20, &flight{done: make(chan *flight, 1)})
	require.ErrorIs(t, err, batch.ErrFull)
	_, err = node.Go(&consensusv1.Call{}, 100, &flight{done: make(chan *flight, 1)})
	require.NoError(t, err)
}
