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
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/observe/audit"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// Limits are a node's request limits and timeouts. Most correspond to flags of etcd.
type Limits struct {
	// Timing gives the length of each wait for another process.
	Timing timing.Model
	// TxnOpsMax limits the operations in a transaction, and RequestBytesMax the size of a write.
	TxnOpsMax       int
	RequestBytesMax int
	// LeaseTTLMinS is the minimum lease TTL in seconds. Shorter TTLs are raised to it.
	LeaseTTLMinS int64
	// RequestTimeout limits a linearizable read, and a write once it is proposed.
	RequestTimeout time.Duration
	// StrictReconfig rejects member changes that would put the quorum at risk.
	StrictReconfig bool
	// LearnersMax limits the learners in the cluster when this member, as the leader, adds one.
	LearnersMax uint32
	// HealthInterval is how long a member must have been connected to count in the StrictReconfig check.
	HealthInterval time.Duration
	// CatchUpTimeout is how long a request about this member, such as Status, waits for the member to apply
	// the writes that the cluster has acknowledged.
	CatchUpTimeout time.Duration
}

// TooLarge reports whether a write exceeds RequestBytesMax. Like etcd, it measures the proposal:
// the request with its tag and length, plus a header that holds the proposal's ID.
func (l Limits) TooLarge(request []byte) bool {
	const envelopeBytes = 14 // the tag and a 13-byte header with a 9-byte ID (10 on half of etcd's members)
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
	Buffers *codec.Pool
	// Memory is the budget of the process. It may be nil.
	Memory   *memory.Budget
	Observer Observer
	Slow     *logging.SlowLog // logs slow reads; may be nil
	Audit    *audit.Log       // may be nil
	Network  *network.Network // may be nil
	Limits   Limits
	Logger   *slog.Logger
	Tracer   trace.Tracer
	// Joining returns why the member has not finished joining its cluster, or nil.
	Joining func() error
	Absence Absence
	// Compared is closed once services may use this member; see peers.HashChecker.Compared.
	Compared <-chan struct{}
	// Unverified returns an error while another program's changes to the database are not confirmed by other members.
	Unverified func() error
	// UnlistedURLs returns the URLs that a member announces and the list lacks.
	UnlistedURLs func(member.Member) []string
	// InitialPeerURLs is the value of Topology.InitialPeerUrls.
	InitialPeerURLs []string
	// Disputed reports whether this member's data differs from a voter's while neither has a majority.
	Disputed func() bool
	// Conflict returns the Topology fields of these names.
	Conflict func() (conflict string, outnumbered bool)
	// Replica and Zone are the flags of those names. Replica has an effect only on a learner.
	Replica bool
	Zone    string
	// Compress is --compress-values.
	Compress bool
	// RoundTrip returns the round trip to a member, or 0 if it is not known.
	RoundTrip func(id uint64) time.Duration
	// Name is the member's name, for the slow log.
	Name string
	// PeerAddress is the member's first peer address. The lease-service of a standalone member announces it too.
	PeerAddress string
	// RanAsReplica reports whether a member had --replica when this node last reached it.
	RanAsReplica func(id uint64) bool
	// InitialRoot is set if the member has an initial root password.
	InitialRoot bool
}

// Header returns a response header with the given revision and the current term.
func (b *Backend) Header(revision int64) *pb.ResponseHeader {
	return &pb.ResponseHeader{
		ClusterId: b.ClusterID, MemberId: b.MemberID, Revision: revision, RaftTerm: b.Raft.Status().Term,
	}
}

// Verified returns an error if the member must serve no stored values; see Unverified.
func (b *Backend) Verified() error {
	if err := b.Unverified(); err != nil {
		return status.Errorf(codes.Unavailable, "holdfast: %v", err)
	}
	return nil
}

// AwaitsAuth reports whether the initial root password has yet to take effect. During an import it has none,
// because the users are those of the source.
func (b *Backend) AwaitsAuth() bool {
	if !b.InitialRoot {
		return false
	}
	state := b.Node.State()
	return state != nil && !state.Auth.EverEnabled() && !migration.Active(state.Import)
}

// Alarms returns the alarms of a type in view, or all for NONE. A disputed member adds its own CORRUPT alarm, which
// is not replicated because there is no quorum to do so.
func (b *Backend) Alarms(view *node.View, of pb.AlarmType) []*pb.AlarmMember {
	alarms, own := view.Alarms.Get(of), apply.Alarm{Member: b.MemberID, Type: pb.AlarmType_CORRUPT}
	if b.Disputed() && !view.Alarms.Holds(own) {
		alarms = append(alarms, apply.Alarms{own}.Get(of)...)
	}
	return alarms
}

// Leads reports whether this node is the leader.
func (b *Backend) Leads() bool { return b.LedTerm() != 0 }

// LedTerm returns the term in which this node leads, or 0 if it is not the leader.
func (b *Backend) LedTerm() uint64 {
	if status := b.Raft.Status(); status.Leader == b.MemberID {
		return status.Term
	}
	return 0
}

// CanCatchUp reports whether it is worth waiting for a read index, for a call that can do without one. It is not
// without a leader, nor at a stalled leader, which has applied all that it knows to be committed.
func (b *Backend) CanCatchUp() bool {
	return b.Raft.Status().Leader != 0 && !b.Raft.MemberStatus().Stalled
}

// Timing returns Limits.Timing with the round trip to the leader.
func (b *Backend) Timing() timing.Model {
	return b.Limits.Timing.Max(timing.Model{RoundTrip: b.RoundTrip(b.Raft.Status().Leader)})
}

// Within returns a context that ends after the wait.
func (b *Backend) Within(ctx context.Context, wait timing.Wait) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, b.Timing().Of(wait))
}

// Timeout returns how long a call may wait: Limits.RequestTimeout, or the caller's if shorter.
func (b *Backend) Timeout(call *consensusv1.Call) time.Duration {
	if ms := call.GetTimeoutMs(); ms > 0 {
		return min(b.Limits.RequestTimeout, time.Duration(ms)*time.Millisecond)
	}
	return b.Limits.RequestTimeout
}

// ViewFor returns the view (read snapshot) that a streamed response starts from. The view is linearizable if
// linear is set. Otherwise it is at least as new as the revision that the client has seen, and as the
// revision asked if the cluster has reached that. The caller must release the view.
func (b *Backend) ViewFor(ctx context.Context, call *consensusv1.Call, linear bool, asked int64) (*node.View, error) {
	bounded, cancel := context.WithTimeout(ctx, b.Timeout(call))
	defer cancel()
	if linear {
		return b.Node.Linearize(bounded)
	}
	view, err := b.Node.AtRevision(bounded, call.GetMinRevision())
	if err != nil || asked <= view.KV.Revision() || !b.CanCatchUp() {
		return view, err
	}
	newer, err := b.Node.Linearize(bounded)
	if err != nil {
		return view, nil // the client gets a future-revision error
	}
	view.Release()
	return newer, nil
}

// RecentView returns a view (read snapshot) for a request about this member, such as Status. The caller must
// release it.
//
// An etcd member applies a write before acknowledging it. Here the leader acknowledges, and followers
// learn of the commit slightly later, so RecentView waits for acknowledged writes and for a leader.
// minIndex, if not 0, limits that to the writes of the caller, once this member has joined its cluster.
// After Limits.CatchUpTimeout it returns the current view: such requests must work without a leader.
func (b *Backend) RecentView(ctx context.Context, minIndex uint64) (*node.View, error) {
	bounded, cancel := context.WithTimeout(ctx, b.Limits.CatchUpTimeout)
	defer cancel()
	if minIndex != 0 && b.Node.Joined() && b.Raft.Status().Leader != 0 {
		b.Node.CatchUp(bounded, minIndex)
	} else if view, err := b.Node.Linearize(bounded); err == nil {
		return view, nil
	}
	return b.Node.Current()
}

// LinearState returns a state that includes every acknowledged write, waiting at most
// Limits.RequestTimeout. The state has no access to values, and needs no release.
func (b *Backend) LinearState(ctx context.Context) (*apply.View, error) {
	bounded, cancel := context.WithTimeout(ctx, b.Limits.RequestTimeout)
	defer cancel()
	view, err := b.Node.Linearize(bounded)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	return view.View, nil
}

// Linearize returns a view (read snapshot) that includes every acknowledged write. If periodic is set, it waits
// for the leader's next heartbeats instead of causing more. The caller must release the view.
func (b *Backend) Linearize(ctx context.Context, periodic bool) (*node.View, error) {
	if !periodic {
		return b.Node.Linearize(ctx)
	}
	index, err := b.Raft.PeriodicReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	return b.Node.AtIndex(ctx, index)
}

// NotLeader returns the error that makes another Holdfast service try a different node.
func (b *Backend) NotLeader() error {
	return status.Errorf(codes.FailedPrecondition, "member %x is not the leader", b.MemberID)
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
