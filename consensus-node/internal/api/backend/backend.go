// Package backend holds what all parts of the node's API share: the member that they serve, its limits,
// the encoding of requests, answers and errors, and the hooks for metrics and tracing.
package backend

import (
	"context"
	"errors"
	"log/slog"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/buffers"
)

// Limits are what a node refuses by, etcd's flags of the same names.
type Limits struct {
	// TxnOpsMax bounds the operations of a transaction, RequestBytesMax a write request.
	TxnOpsMax       int
	RequestBytesMax int
	// LeaseTTLMinS is the shortest TTL that is granted, in seconds; shorter ones are raised to it.
	LeaseTTLMinS int64
	// RequestTimeout bounds a linearizable read, and a write from its proposal on.
	RequestTimeout time.Duration
	// StrictReconfig refuses changes of the member list that would put the quorum at risk.
	StrictReconfig bool
	// HealthInterval is how long a member must have been connected to count for that check; etcd's is 5 s.
	HealthInterval time.Duration
	// CatchUpTimeout is how long an answer about this member waits for what was acknowledged elsewhere.
	CatchUpTimeout time.Duration
}

// TooLarge tells whether a write is over the limit. etcd measures what it would propose: the request with its tag and length,
// and a header that holds the id of the proposal. So does this.
func (l Limits) TooLarge(request []byte) bool {
	const envelopeBytes = 14 // the tag, and a header of 13 bytes around an id of nine (ten for half of all members)
	return envelopeBytes+protowire.SizeBytes(len(request)) > l.RequestBytesMax
}

// Backend is the member that the API serves. It has no mutable state of its own.
type Backend struct {
	ClusterID, MemberID uint64
	Node                *node.Node
	Packer              *propose.Packer
	Raft                *raftnode.Node
	Store               *store.Store
	// Buffers supplies the memory of large responses. The last reader of a response may return it.
	Buffers  *buffers.Pool
	Observer Observer
	Limits   Limits
	Logger   *slog.Logger
	Tracer   trace.Tracer
}

// header makes the header of an answer whose state had the given revision.
func (b *Backend) Header(revision int64) *pb.ResponseHeader {
	return &pb.ResponseHeader{
		ClusterId: b.ClusterID, MemberId: b.MemberID, Revision: revision, RaftTerm: b.Raft.Status().Term,
	}
}

func (b *Backend) Leads() bool { return b.LedTerm() != 0 }

// ledTerm is the term in which this node leads, or 0 if it does not.
func (b *Backend) LedTerm() uint64 {
	if status := b.Raft.Status(); status.Leader == b.MemberID {
		return status.Term
	}
	return 0
}

// patience is how long a read may wait: no longer than its caller does.
func (b *Backend) Timeout(call *consensusv1.Call) time.Duration {
	if ms := call.GetTimeoutMs(); ms > 0 {
		return min(b.Limits.RequestTimeout, time.Duration(ms)*time.Millisecond)
	}
	return b.Limits.RequestTimeout
}

// viewFor waits for the view that a streamed answer begins with: a linearizable one, or one of at least the revision that the
// caller has seen, and of the one that it asks for, if there is that. The caller of viewFor releases it.
func (b *Backend) ViewFor(ctx context.Context, call *consensusv1.Call, linear bool, asked int64) (*node.View, error) {
	bounded, cancel := context.WithTimeout(ctx, b.Timeout(call))
	defer cancel()
	if linear {
		return b.Node.Linearize(bounded)
	}
	view, err := b.Node.AtRevision(bounded, call.GetMinRevision())
	if err != nil || asked <= view.KV.Revision() || b.Raft.Status().Leader == 0 {
		return view, err
	}
	newer, err := b.Node.Linearize(bounded)
	if err != nil {
		return view, nil // it is told that the revision is in the future
	}
	view.Release()
	return newer, nil
}

// RecentView returns a view for a request about this member. The caller must release it.
//
// An etcd member applies a write before acknowledging it. Here the leader acknowledges, and followers
// learn of the commit slightly later, so RecentView waits for acknowledged writes and for a leader.
// After Limits.CatchUpTimeout it returns the current view: such requests must work without a leader.
func (b *Backend) RecentView(ctx context.Context) (*node.View, error) {
	bounded, cancel := context.WithTimeout(ctx, b.Limits.CatchUpTimeout)
	defer cancel()
	if view, err := b.Node.Linearize(bounded); err == nil {
		return view, nil
	}
	return b.Node.Current()
}

// LinearView returns a view that includes every acknowledged write, waiting at most
// Limits.RequestTimeout. The caller must release it.
func (b *Backend) LinearView(ctx context.Context) (*node.View, error) {
	bounded, cancel := context.WithTimeout(ctx, b.Limits.RequestTimeout)
	defer cancel()
	return b.Node.Linearize(bounded)
}

// errNotLeader tells a service that it must ask another node.
func (b *Backend) NotLeader() error {
	return status.Errorf(codes.FailedPrecondition, "member %x does not lead", b.MemberID)
}

// ProposeAsLeader proposes a command for another Holdfast service and waits for its outcome. It
// returns NotLeader if the service must ask another node. The method name is for the log.
func (b *Backend) ProposeAsLeader(ctx context.Context, method string, command *journalv1.Command) (propose.Outcome, error) {
	if !b.Leads() {
		return propose.Outcome{}, b.NotLeader()
	}
	outcome, err := b.Packer.Await(ctx, propose.Write{Command: command})
	switch {
	case err == nil:
		return outcome, nil
	case outcome.NotProposed && !b.Leads(), errors.Is(err, propose.ErrLost):
		return outcome, b.NotLeader()
	}
	return outcome, b.MapError(ctx, method, err)
}
