package peerauth

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// openStream is the stream of a caller, on which every message succeeds.
type openStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s openStream) Context() context.Context { return s.ctx }
func (openStream) SendMsg(any) error          { return nil }

// openFeed opens a stream that needs a proof, for a caller whose call has the given metadata.
func openFeed(t *testing.T, g *Guard, md metadata.MD) (opened grpc.ServerStream, err error) {
	t.Helper()
	info := &grpc.StreamServerInfo{FullMethod: consensusv1.Consensus_Feed_FullMethodName}
	stream := openStream{ctx: metadata.NewIncomingContext(t.Context(), md)}
	err = g.stream(nil, stream, info, func(_ any, s grpc.ServerStream) error {
		opened = s
		return nil
	})
	return opened, err
}

func TestOmittingTheHeaderDoesNotOpenThePort(t *testing.T) {
	g := New()
	g.SetStandalone()
	for _, md := range []metadata.MD{{}, metadata.Pairs(header, ""), metadata.Pairs(header, "none")} {
		_, err := openFeed(t, g, md)
		require.ErrorIs(t, err, ErrUnproven, md)
	}
	_, err := openFeed(t, g, metadata.Pairs(header, g.Token()))
	require.NoError(t, err)
}

func TestAStreamWithoutAProofEndsWhenClientsAreRestricted(t *testing.T) {
	g := New()
	stream, err := openFeed(t, g, metadata.MD{})
	require.NoError(t, err)
	require.NoError(t, stream.SendMsg(nil))
	g.SawAuth(1)
	require.ErrorIs(t, stream.SendMsg(nil), ErrUnproven)
}
