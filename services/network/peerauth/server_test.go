package peerauth

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// releases is a member list of which only the releases are known.
type releases struct {
	Members
	withoutProof bool
}

func (r *releases) AnyWithoutProof() bool { return r.withoutProof }

// openStream is the stream of a caller, on which every message succeeds.
type openStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s openStream) Context() context.Context { return s.ctx }
func (openStream) SendMsg(any) error          { return nil }

func TestThePortClosesWithTheLastUpgradeAndOpensForARollback(t *testing.T) {
	g, members := New(), &releases{}
	g.SetStandalone()
	g.SetMembers(members)
	feed := func(ctx context.Context) (opened grpc.ServerStream, err error) {
		info := &grpc.StreamServerInfo{FullMethod: consensusv1.Consensus_Feed_FullMethodName}
		//nolint:contextcheck // the stream carries the context
		err = g.stream(nil, openStream{ctx: ctx}, info, func(_ any, s grpc.ServerStream) error {
			opened = s
			return nil
		})
		return opened, err
	}
	for range 2 {
		_, err := feed(t.Context())
		require.ErrorIs(t, err, ErrUnproven)

		members.withoutProof = true
		_, err = feed(metadata.NewIncomingContext(t.Context(), metadata.Pairs(header, noProof)))
		require.ErrorIs(t, err, ErrUnproven, "a caller with the header does not run 0.9")
		stream, err := feed(t.Context())
		require.NoError(t, err)
		require.NoError(t, stream.SendMsg(nil))

		members.withoutProof = false
		require.ErrorIs(t, stream.SendMsg(nil), ErrUnproven, "the open stream ends")
	}
}
