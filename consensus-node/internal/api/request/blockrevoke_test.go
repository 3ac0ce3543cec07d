package request

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// This node has no log, so it would panic if it proposed anything.
func TestNothingIsRevokedWithoutABlock(t *testing.T) {
	batch := &leasev1.KeepAliveBatch{KeepAlives: []*leasev1.KeepAlive{{Lease: 1, Ask: leasev1.Ask_ASK_STOP}}}
	for name, owner := range map[string]*leasev1.KeepAliveAnswer{
		"silent":        nil,
		"not the owner": {Outcome: leasev1.Outcome_OUTCOME_NOT_OWNER},
		"unavailable":   {Outcome: leasev1.Outcome_OUTCOME_UNAVAILABLE, Epoch: 2},
		"older release": {Outcome: leasev1.Outcome_OUTCOME_DONE},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				d := newDispatcher(backend.Backend{})
				d.askOwner = func(ctx context.Context, _ *leasev1.KeepAliveBatch) (*leasev1.KeepAliveAnswer, error) {
					if owner == nil {
						<-ctx.Done()
					}
					return owner, ctx.Err()
				}
				var answers []*consensusv1.Answer
				call, began := &consensusv1.Call{Id: 7}, time.Now()
				a := arrival{dispatcher: d, ctx: t.Context(), reply: func(_ *consensusv1.Call, answer *consensusv1.Answer) {
					answers = append(answers, answer)
				}}
				a.of(call).revokeOnceBlocked(call, batch)
				require.Len(t, answers, 1)
				require.True(t, proto.Equal(answers[0], &consensusv1.Answer{Id: 7}), answers[0])
				require.Less(t, time.Since(began), time.Second/2)
			})
		})
	}
}

func TestOnlyABlockPrecedesARevoke(t *testing.T) {
	stop := &leasev1.KeepAlive{Lease: 1, Ask: leasev1.Ask_ASK_STOP}
	for _, asks := range [][]*leasev1.KeepAlive{nil, {{Lease: 1}}, {stop, stop}} {
		_, err := blockAndRevoke(nil, &leasev1.KeepAliveBatch{KeepAlives: asks})
		require.ErrorContains(t, err, "must block the renewals of one lease")
	}
}
