// Package generation identifies one generation of a cluster, and keeps processes of different generations
// from serving each other.
//
// A restore, --force-new-cluster and a bootstrap from empty data directories each start a new generation.
// It can have the cluster ID of the previous one, and it reuses revisions, lease sequences and auth
// revisions for other changes. Whatever a service remembers is then wrong: a watch-hub would deliver
// lost changes, a lease-service would track leases that do not exist, and a proxy could believe that
// auth is off. No service stores anything on disk, so a restart corrects all of it.
//
// Each generation has a number, which its first leader replicates before the cluster serves other
// services. It is the wall-clock time in nanoseconds, so a later generation normally has a higher one.
// A generation that an earlier release started has the number 0, and keeps it through upgrades.
//
// A service keeps to the first generation that a node reports (see package cluster), and names it in
// each call. The receiver compares it, so a call cannot overtake the news of a restore.
package generation

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

var (
	// ErrClusterRecreated is the error with which a service exits after another generation has replaced its own.
	ErrClusterRecreated = errors.New("the cluster was restored, started empty or recreated with --force-new-cluster, " +
		"and this process holds state of the previous one: restart it")
	// ErrOtherGeneration is returned by calls and streams to a process of another generation.
	ErrOtherGeneration = status.Error(codes.Unavailable, "lineage: the receiver belongs to a different cluster generation")
)

// ID identifies one generation of a cluster. The zero value is an unknown generation.
type ID struct{ Cluster, Generation uint64 }

// header is the metadata key under which a call names its sender's generation.
const header = "holdfast-history"

func (id ID) String() string { return fmt.Sprintf("%016x-%016x", id.Cluster, id.Generation) }

// Attach returns a context whose outgoing calls name the generation, if it is known.
func (id ID) Attach(ctx context.Context) context.Context {
	if id == (ID{}) {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, header, id.String())
}

// Excludes reports whether a bus message comes from another generation. The bus subjects are the same for all
// generations, and the messages of earlier releases name none.
func (id ID) Excludes(m *feedv1.Message) bool {
	return id != (ID{}) && m.Lineage != nil && m.GetLineage() != id.Generation
}

// ServerOptions returns the options with which a server refuses, with ErrOtherGeneration, each call that
// names another generation than own returns. Calls that name none pass, and so do all while own returns
// false. A refused Join is not registered but gets one topology, from which the caller learns the cause.
func ServerOptions(own func() (id ID, compare bool)) []grpc.ServerOption {
	r := receiver(own)
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(r.call), grpc.ChainStreamInterceptor(r.stream)}
}

// receiver returns the generation of a server's process.
type receiver func() (id ID, compare bool)

func (r receiver) admits(ctx context.Context) bool {
	named := metadata.ValueFromIncomingContext(ctx, header)
	if len(named) == 0 {
		return true
	}
	id, compare := r()
	return !compare || named[0] == id.String()
}

func (r receiver) call(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if !r.admits(ctx) {
		return nil, ErrOtherGeneration
	}
	return handle(ctx, request)
}

func (r receiver) stream(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if r.admits(stream.Context()) {
		return handle(server, stream)
	}
	if info.FullMethod == consensusv1.Consensus_Join_FullMethodName {
		_ = handle(server, refusedJoin{stream}) // ends after the first topology
	}
	return ErrOtherGeneration
}

// refusedJoin is a Join stream whose announcements are blank and that carries one topology.
type refusedJoin struct{ grpc.ServerStream }

func (s refusedJoin) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if announcement, ok := m.(proto.Message); ok {
		proto.Reset(announcement)
	}
	return err
}

func (s refusedJoin) SendMsg(m any) error {
	return errors.Join(s.ServerStream.SendMsg(m), ErrOtherGeneration)
}
