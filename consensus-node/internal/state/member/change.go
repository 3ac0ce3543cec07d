package member

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// LearnersMax is the maximum number of learners, unless a change carries a higher limit. Apply never
// reads a member's own setting, because it must produce the same result on every member.
const LearnersMax = 1

// The versions of the MemberContext in a configuration change, which are also the change's feature level. A
// change that carries a limit on learners has the higher version, so that a release that does not know the
// limit exits on it, instead of rejecting the change and diverging from the other members.
const (
	ContextVersion  = 1
	LearnersVersion = 2
)

func contextVersion(mc *journalv1.MemberContext) uint32 {
	if mc.GetLearnersMax() != 0 {
		return LearnersVersion
	}
	return ContextVersion
}

// ErrConfChange is returned, wrapped, for a configuration change that this build would never
// propose. The log is corrupt or was written by a newer version.
var ErrConfChange = errors.New("member: unsupported configuration change")

// ErrNotEnoughStarted rejects a change that would leave fewer started members than a quorum. It
// has etcd's text, and code Unknown because etcd's server returns this error without a status.
var ErrNotEnoughStarted = status.Error(codes.Unknown, rpctypes.ErrMemberNotEnoughStarted.Error())

// Kind is the type of a configuration change.
type Kind int

// The kinds of change. Add adds a voter, or a learner if the context's Learner flag is set.
const (
	Add Kind = iota + 1
	Promote
	Remove
	Update
)

// String returns the kind's name.
func (k Kind) String() string {
	switch k {
	case Add:
		return "add"
	case Promote:
		return "promote"
	case Remove:
		return "remove"
	case Update:
		return "update"
	}
	return fmt.Sprintf("kind %d", int(k))
}

// ConfChange returns the Raft configuration change for kind. It sets the context's version and
// promote flag. The caller sets the proposal ID, the member ID and, for Add and Update, the URLs.
func ConfChange(kind Kind, mc *journalv1.MemberContext) (*raftpb.ConfChangeV2, error) {
	mc = proto.CloneOf(mc)
	mc.Version, mc.Promote = contextVersion(mc), kind == Promote
	var typ raftpb.ConfChangeType
	switch {
	case kind == Add && mc.Learner:
		typ = raftpb.ConfChangeAddLearnerNode
	case kind == Add, kind == Promote:
		typ = raftpb.ConfChangeAddNode
	case kind == Remove:
		typ = raftpb.ConfChangeRemoveNode
	case kind == Update:
		typ = raftpb.ConfChangeUpdateNode
	default:
		return nil, fmt.Errorf("%w: %v", ErrConfChange, kind)
	}
	context, err := proto.Marshal(mc)
	if err != nil {
		return nil, fmt.Errorf("member: encoding the context: %w", err)
	}
	return &raftpb.ConfChangeV2{
		Changes: []*raftpb.ConfChangeSingle{{Type: typ.Enum(), NodeId: new(mc.MemberId)}},
		Context: context,
	}, nil
}

// Parse returns the kind and context of a configuration change. It returns kind 0 and a nil context
// for Raft's own empty change, which leaves a joint configuration and affects no member.
//
// It returns ErrConfChange, wrapped, for a change that it does not recognize. The process must
// then exit rather than guess.
func Parse(cc *raftpb.ConfChangeV2) (Kind, *journalv1.MemberContext, error) {
	if len(cc.GetChanges()) == 0 {
		return 0, nil, nil
	}
	if len(cc.GetChanges()) > 1 {
		return 0, nil, fmt.Errorf("%w: %d changes in one entry", ErrConfChange, len(cc.GetChanges()))
	}
	mc := &journalv1.MemberContext{}
	if err := proto.Unmarshal(cc.GetContext(), mc); err != nil {
		return 0, nil, fmt.Errorf("%w: %w", ErrConfChange, err)
	}
	change := cc.GetChanges()[0]
	if mc.GetVersion() != contextVersion(mc) || mc.GetMemberId() != change.GetNodeId() {
		return 0, nil, fmt.Errorf("%w: context has version %d and member %x, but the change is for member %x",
			ErrConfChange, mc.GetVersion(), mc.GetMemberId(), change.GetNodeId())
	}
	kind, learner := Kind(0), false
	switch change.GetType() {
	case raftpb.ConfChangeAddNode:
		kind = Add
		if mc.GetPromote() {
			kind = Promote
		}
	case raftpb.ConfChangeAddLearnerNode:
		kind, learner = Add, true
	case raftpb.ConfChangeRemoveNode:
		kind = Remove
	case raftpb.ConfChangeUpdateNode:
		kind = Update
	}
	if kind == 0 || (kind == Add && learner != mc.GetLearner()) || (kind != Promote && mc.GetPromote()) {
		return 0, nil, fmt.Errorf("%w: type %v", ErrConfChange, change.GetType())
	}
	return kind, mc, nil
}

// Neutral returns the no-op to pass to Raft in place of a rejected change: the same change for node
// 0, which Raft records but does not execute. An empty change would not work, because it means
// leaving a joint configuration.
func Neutral(cc *raftpb.ConfChangeV2) *raftpb.ConfChangeV2 {
	out := &raftpb.ConfChangeV2{Transition: cc.Transition}
	for _, change := range cc.GetChanges() {
		out.Changes = append(out.Changes, &raftpb.ConfChangeSingle{Type: change.Type, NodeId: new(uint64)})
	}
	return out
}

// Apply returns the list after a change, and the member that was added, changed or removed. It is
// also used to validate a change before it is proposed.
//
// It returns etcd's errors: ErrGRPCMemberNotFound (also for a removed ID), ErrGRPCMemberExist,
// ErrGRPCPeerURLExist, ErrGRPCMemberNotLearner and ErrGRPCTooManyLearners. Removing the last voter
// returns ErrNotEnoughStarted, because Raft needs at least one.
func (l *List) Apply(kind Kind, mc *journalv1.MemberContext) (*List, Member, error) {
	id := mc.GetMemberId()
	m, exists := l.Get(id)
	if l.IsRemoved(id) || (!exists && kind != Add) {
		return nil, Member{}, rpctypes.ErrGRPCMemberNotFound
	}
	switch kind {
	case Add:
		return l.add(mc, exists)
	case Promote:
		if !m.Learner {
			return nil, Member{}, rpctypes.ErrGRPCMemberNotLearner
		}
		m.Learner = false
		return l.with(m), m, nil
	case Remove:
		if voters, _ := l.Voters(); voters == 1 && !m.Learner {
			return nil, Member{}, ErrNotEnoughStarted
		}
		return l.without(id), m, nil
	case Update:
		if l.urlTaken(mc.GetPeerUrls(), id) {
			return nil, Member{}, rpctypes.ErrGRPCPeerURLExist
		}
		m.PeerURLs = mc.GetPeerUrls()
		return l.with(m), m, nil
	}
	return nil, Member{}, fmt.Errorf("%w: %v", ErrConfChange, kind)
}

func (l *List) add(mc *journalv1.MemberContext, exists bool) (*List, Member, error) {
	switch {
	case mc.GetMemberId() == 0:
		return nil, Member{}, fmt.Errorf("%w: member ID is missing", ErrConfChange)
	case exists:
		return nil, Member{}, rpctypes.ErrGRPCMemberExist
	case l.urlTaken(mc.GetPeerUrls(), 0):
		return nil, Member{}, rpctypes.ErrGRPCPeerURLExist
	}
	if mc.GetLearner() && l.Learners() >= max(mc.GetLearnersMax(), LearnersMax) {
		return nil, Member{}, rpctypes.ErrGRPCTooManyLearners
	}
	m := Member{
		ID: mc.GetMemberId(), Name: mc.GetName(), Learner: mc.GetLearner(),
		PeerURLs: mc.GetPeerUrls(), ClientURLs: mc.GetClientUrls(),
	}
	return l.with(m), m, nil
}

// Learners returns the number of learners.
func (l *List) Learners() uint32 {
	voters, _ := l.Voters()
	return uint32(len(l.members) - voters)
}

// urlTaken reports whether a member other than except has one of the peer URLs.
func (l *List) urlTaken(urls []string, except uint64) bool {
	wanted := func(url string) bool { return slices.Contains(urls, url) }
	return slices.ContainsFunc(l.members, func(m Member) bool {
		return m.ID != except && slices.ContainsFunc(m.PeerURLs, wanted)
	})
}

// CheckQuorum returns ErrNotEnoughStarted if a change would leave too few started members for a
// quorum. It is etcd's strict reconfiguration check, made before the change is proposed.
func (l *List) CheckQuorum(kind Kind, mc *journalv1.MemberContext) error {
	voters, started := l.Voters()
	switch kind {
	case Add:
		if mc.GetLearner() {
			return nil
		}
		voters++
		if started == 1 && voters == 2 {
			return nil // growing from one member to two is how a cluster is rebuilt
		}
	case Promote:
		voters, started = voters+1, started+1
	case Remove:
		m, ok := l.Get(mc.GetMemberId())
		if m.Learner {
			return nil
		}
		if ok {
			voters--
		}
		if m.Started() {
			started--
		}
	case Update:
		return nil
	}
	if started < voters/2+1 {
		return ErrNotEnoughStarted
	}
	return nil
}
