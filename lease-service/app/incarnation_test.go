package app_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
)

// A request for another incarnation gets no answer: "not found" from an instance of another cluster
// would end the client's session.
func TestRequestsForAnotherProcessAreRejected(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		a := r.start("a")
		_, err := a.client.Remaining(t.Context(), &leasev1.RemainingRequest{Incarnation: r.starts})
		require.NoError(t, err)
		_, err = a.client.Remaining(t.Context(), &leasev1.RemainingRequest{Incarnation: r.starts + 1})
		require.Equal(t, codes.FailedPrecondition, status.Code(err))

		stream, err := a.client.KeepAlives(t.Context())
		require.NoError(t, err)
		require.NoError(t, stream.Send(&leasev1.KeepAliveBatch{
			Incarnation: r.starts + 1, KeepAlives: []*leasev1.KeepAlive{{Id: 1, Lease: 1}},
		}))
		_, err = stream.Recv()
		require.Equal(t, codes.FailedPrecondition, status.Code(err))
	})
}
