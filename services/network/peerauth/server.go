package peerauth

import (
	"context"
	"crypto/x509"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// ErrUnproven refuses a call. The caller may retry, because a member gets the tokens only after it has started.
var ErrUnproven = status.Error(codes.Unavailable, "the caller has not proved that it belongs to the cluster: "+
	"a separate service needs the same --cluster-secret-file, or a peer certificate that no client can have")

// public lists the methods that need no proof. Every other method does, also one that is added later.
var public = map[string]bool{
	peerv1.Peer_Messages_FullMethodName:      true,
	peerv1.Peer_Snapshot_FullMethodName:      true,
	peerv1.Peer_Identify_FullMethodName:      true,
	peerv1.Peer_Monitor_FullMethodName:       true,
	peerv1.Peer_Silence_FullMethodName:       true,
	peerv1.Locator_Locate_FullMethodName:     true,
	peerv1.Membership_Inspect_FullMethodName: true,
	// A member that has lost its data has no token, so the handler decides; see Guard.Proven.
	peerv1.Membership_Reconcile_FullMethodName: true,
	healthpb.Health_Check_FullMethodName:       true,
	healthpb.Health_Watch_FullMethodName:       true,
}

// ServerOptions returns the interceptors that guard a peer port.
func (g *Guard) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(g.call), grpc.ChainStreamInterceptor(g.stream)}
}

func (g *Guard) call(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	if !public[info.FullMethod] && !asksForHash(request) && !g.callerOf(ctx).admitted() {
		return nil, ErrUnproven
	}
	return handle(ctx, request)
}

// asksForHash reports whether a request is for the hash of the keys. Members compare those before they serve their
// peer ports, and so before they have tokens.
func asksForHash(request any) bool {
	call, ok := request.(*consensusv1.Call)
	return ok && call.GetMethod() == consensusv1.Method_METHOD_HASH_KV && len(call.GetOutcomeOf()) == 0
}

func (g *Guard) stream(
	server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	if public[info.FullMethod] {
		return handle(server, stream)
	}
	switch c := g.callerOf(stream.Context()); {
	case c.hasProof:
		return handle(server, stream)
	case c.admitted():
		return handle(server, recheckedStream{stream, c})
	case info.FullMethod == consensusv1.Consensus_Join_FullMethodName:
		return handle(server, anonymousJoin{stream})
	}
	return ErrUnproven
}

// Proven reports whether the caller of a method on a peer port has proved that it belongs to the cluster, or could
// do anything as a client anyway.
func (g *Guard) Proven(ctx context.Context) bool {
	from, remote := peer.FromContext(ctx)
	return g == nil || !remote || !g.ShutsOut(from.LocalAddr) || g.callerOf(ctx).admitted()
}

// caller is the other side of one call.
type caller struct {
	guard *Guard
	// hasProof is set if the header has the token or a secret.
	hasProof bool
	chains   [][]*x509.Certificate
	// admittedIn is the last state whose settings have admitted the caller.
	admittedIn atomic.Pointer[state]
}

func (g *Guard) callerOf(ctx context.Context) *caller {
	values := metadata.ValueFromIncomingContext(ctx, header)
	c := &caller{guard: g, hasProof: g.accepts(g.state(), strings.Join(values, ","))}
	if from, ok := peer.FromContext(ctx); ok {
		if secure, ok := from.AuthInfo.(credentials.TLSInfo); ok {
			c.chains = secure.State.VerifiedChains
		}
	}
	return c
}

// admitted reports whether the caller may use all methods now.
func (c *caller) admitted() bool {
	s := c.guard.state()
	if c.hasProof || c.admittedIn.Load() == s {
		return true
	}
	if !s.requiresProof() && !s.restriction.Any() || s.provesMembership(c.chains) {
		c.admittedIn.Store(s)
		return true
	}
	return false
}

// recheckedStream carries no more messages once its caller is no longer admitted.
type recheckedStream struct {
	grpc.ServerStream
	caller *caller
}

func (s recheckedStream) SendMsg(m any) error {
	if !s.caller.admitted() {
		return ErrUnproven
	}
	return s.ServerStream.SendMsg(m)
}

func (s recheckedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if !s.caller.admitted() {
		return ErrUnproven
	}
	return nil
}

// anonymousJoin is a Join stream on which the caller may read the topology, but not announce a service.
type anonymousJoin struct{ grpc.ServerStream }

func (s anonymousJoin) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if a, ok := m.(*consensusv1.Announcement); ok && a.GetName() != "" {
		return ErrUnproven
	}
	return nil
}
