package member

import (
	"cmp"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// Member is one node of the cluster.
type Member struct {
	ID uint64
	// Name and ClientURLs are published by the member when it starts and are empty until then.
	Name       string
	ClientURLs []string
	// PeerURLs are the addresses at which other members reach this one.
	PeerURLs []string
	// Learner is set for a non-voting member.
	Learner bool
}

// Started reports whether the member has run at least once.
func (m Member) Started() bool { return m.Name != "" }

// HasRun reports whether the member has recorded its client URLs. Unlike Started, it is false for an
// initial or restored member until it has reached a leader.
func (m Member) HasRun() bool { return len(m.ClientURLs) > 0 }

// Proto returns the member in etcd's API form.
func (m Member) Proto() *pb.Member {
	return &pb.Member{
		ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, IsLearner: m.Learner,
	}
}

// List is the immutable membership as of one log entry.
type List struct {
	members []Member // sorted by ID
	removed []uint64 // ascending
	version Version
	former  []Member // see Former
}

// NewList builds a list from stored state. It takes ownership of members and removed, which may be
// in any order.
func NewList(members []Member, removed []uint64, version Version) *List {
	slices.SortFunc(members, byID)
	slices.Sort(removed)
	return &List{members: members, removed: removed, version: version}
}

func byID(a, b Member) int { return cmp.Compare(a.ID, b.ID) }

// Members returns the members sorted by ID. The slice is shared.
func (l *List) Members() []Member { return l.members }

// Removed returns the removed IDs in ascending order. The slice is shared.
func (l *List) Removed() []uint64 { return l.removed }

// Former returns the last removed member of each name, with only its ID, name and role. The slice is shared.
//
// Releases before 0.5 do not record former members, so the result can differ between members that have applied
// the same log. Apply must never depend on it.
func (l *List) Former() []Member { return l.former }

// WithFormer returns a list with the given former members, and takes ownership of the slice.
func (l *List) WithFormer(former []Member) *List {
	return &List{members: l.members, removed: l.removed, version: l.version, former: former}
}

// ClusterVersion returns the version that all members support, or zero until one is agreed on.
func (l *List) ClusterVersion() Version { return l.version }

// Changes returns the number of additions and removals since the cluster was created; a removed member counts
// as one of each. Of two lists, the one with the higher number is newer. Promotions and changes of names or
// URLs do not count.
func (l *List) Changes() uint64 { return uint64(len(l.members) + 2*len(l.removed)) }

// Get returns the member with the given ID and whether it exists.
func (l *List) Get(id uint64) (Member, bool) {
	if i, ok := l.find(id); ok {
		return l.members[i], true
	}
	return Member{}, false
}

// IsRemoved reports whether id belonged to a member that was removed.
func (l *List) IsRemoved(id uint64) bool {
	_, ok := slices.BinarySearch(l.removed, id)
	return ok
}

// Proto returns the members in etcd's API form.
func (l *List) Proto() []*pb.Member {
	out := make([]*pb.Member, len(l.members))
	for i, m := range l.members {
		out[i] = m.Proto()
	}
	return out
}

// Voters returns how many members vote, and how many of those have started.
func (l *List) Voters() (voters, started int) { return CountVoters(l.members, Member.Started) }

// CountVoters returns how many of the members vote, and how many of those match.
func CountVoters(members []Member, match func(Member) bool) (voters, matching int) {
	for _, m := range members {
		if m.Learner {
			continue
		}
		voters++
		if match(m) {
			matching++
		}
	}
	return voters, matching
}

func (l *List) find(id uint64) (int, bool) {
	return slices.BinarySearchFunc(l.members, id, func(m Member, id uint64) int { return cmp.Compare(m.ID, id) })
}

// with returns a copy of the list in which m is added or replaces the member with its ID.
func (l *List) with(m Member) *List {
	members := slices.Clone(l.members)
	if i, ok := l.find(m.ID); ok {
		members[i] = m
	} else {
		members = slices.Insert(members, i, m)
	}
	return &List{members: members, removed: l.removed, version: l.version, former: l.former}
}

// without returns a copy of the list in which id is marked as removed.
func (l *List) without(id uint64) *List {
	i, _ := l.find(id)
	j, _ := slices.BinarySearch(l.removed, id)
	return &List{
		members: slices.Delete(slices.Clone(l.members), i, i+1),
		removed: slices.Insert(slices.Clone(l.removed), j, id),
		version: l.version,
		former:  l.former,
	}
}

// WithAttributes returns a list in which a member has the given name and client URLs, and the
// updated member. It returns ErrGRPCMemberNotFound if the member is unknown or has been removed.
func (l *List) WithAttributes(id uint64, name string, clientURLs []string) (*List, Member, error) {
	m, ok := l.Get(id)
	if !ok {
		return nil, Member{}, rpctypes.ErrGRPCMemberNotFound
	}
	m.Name, m.ClientURLs = strings.ToValidUTF8(name, "\uFFFD"), clientURLs // match the name that a restart reads from the row
	return l.with(m), m, nil
}

// WithClusterVersion returns a list with cluster version v. It returns ErrDowngrade if v is below
// the current version.
func (l *List) WithClusterVersion(v Version) (*List, error) {
	if v.less(l.version) {
		return nil, ErrDowngrade
	}
	return &List{members: l.members, removed: l.removed, version: v, former: l.former}, nil
}
