package datadir

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// Member describes the member that is about to use a directory.
type Member struct {
	Name string
	// Initial are the members of --initial-cluster, with the IDs that etcd would give them.
	Initial []member.Member
	// Unnamed means that the names of the other Initial members are placeholders. The member list then stores
	// no name for a member until that member publishes its own.
	Unnamed bool
	// Existing is true for --initial-cluster-state existing.
	Existing bool
	// Routed means that the flags name no peer URL, and a first start takes the address of the default route. That
	// address may have changed since, so the flags do not show which IDs the directory should have.
	Routed bool
	// Joined is the reply of the cluster to join, or nil if there was none.
	Joined *Joined
}

// Joined is a running cluster's description of itself.
type Joined struct {
	ClusterID uint64
	Members   []member.Member
	// FromLeader reports whether the leader replied.
	FromLeader bool
	// Self is the ID of the joining member, or 0 if its data directory already records the ID.
	Self uint64
}

// Self returns the member's entry in Initial.
func (m Member) Self() (member.Member, error) {
	for _, initial := range m.Initial {
		if initial.Name == m.Name {
			return initial, nil
		}
	}
	return member.Member{}, refuse("--initial-cluster does not name this node, %q: add %s=URL to it or fix --name", m.Name, m.Name)
}

// newIdentity returns the IDs for an empty data directory.
func (m Member) newIdentity() (clusterID, memberID uint64, err error) {
	switch {
	case !m.Existing:
		self, err := m.Self()
		return member.ClusterID(m.Initial), self.ID, err
	case m.Joined == nil || m.Joined.Self == 0:
		return 0, 0, refuse("--initial-cluster-state existing with an empty --data-dir: the cluster to join was not queried")
	}
	return m.Joined.ClusterID, m.Joined.Self, nil
}

// identify checks that the directory belongs to m and sets Initial. For an initial member that is
// not bootstrapped it also sets Bootstrap; a joining member gets its first entries from the leader.
func (d *Disk) identify(m Member) error {
	bootstrapped := d.bootstrapped()
	if !bootstrapped {
		d.State.Entries = nil
	}
	// The ID of a member that was added later includes a timestamp, so no flags produce it.
	if self, err := m.Self(); err == nil && d.ClusterID == member.ClusterID(m.Initial) && d.MemberID == self.ID {
		d.Initial = m.Initial
		if bootstrapped {
			return nil
		}
		d.Bootstrap, err = bootstrapPeers(m.Initial, m.Unnamed)
		return err
	}
	if err := d.checkListed(m); err != nil || m.Joined == nil {
		return err
	}
	switch joined := m.Joined; {
	case joined.ClusterID != d.ClusterID:
		return refuse("data directory %s belongs to cluster %016x, and --initial-cluster to cluster %016x: choose another --data-dir, or fix --initial-cluster",
			d.dir.Path, d.ClusterID, joined.ClusterID)
	case joined.FromLeader && !slices.ContainsFunc(joined.Members, func(m member.Member) bool { return m.ID == d.MemberID }):
		return d.dir.RemovedError(d.MemberID)
	}
	d.Initial = m.Joined.Members
	return nil
}

// bootstrapped reports whether the member has persisted any Raft state. The hard state is written
// after the first entries and synced with them, so entries without one were never acknowledged.
func (d *Disk) bootstrapped() bool {
	return d.State.Snapshot.Index != 0 || !raft.IsEmptyHardState(d.State.HardState) || d.Meta.Index != 0
}

// checkListed handles a directory whose IDs differ from those that the flags produce, which is
// normal after membership changes. The stored member list must then have the directory's member,
// under any name. A joining member may not have applied the entry that adds it yet.
func (d *Disk) checkListed(m Member) error {
	members, err := member.Read(d.Store.ForEach)
	if err != nil {
		return d.dir.openError("database", err)
	}
	removed, err := member.ReadRemoved(d.Store.ForEach)
	if err != nil {
		return d.dir.openError("database", err)
	}
	known := slices.ContainsFunc(members, func(m member.Member) bool { return m.ID == d.MemberID }) ||
		slices.Contains(removed, d.MemberID) // the removal is reported later
	// After an early crash the list is only in the log.
	unlisted := m.Routed && d.Meta.Index == 0 && d.bootstrapped()
	if !known && !m.Existing && !unlisted {
		return refuse("data directory %s belongs to another cluster (%x) or member: choose another --data-dir, "+
			`or fix --name, --initial-cluster and --initial-cluster-token; to make an independent cluster from a copy, use "holdfast snapshot restore"`,
			d.dir.Path, d.ClusterID)
	}
	return nil
}

// bootstrapPeers returns the membership changes that start a cluster.
func bootstrapPeers(initial []member.Member, unnamed bool) ([]raft.Peer, error) {
	peers := make([]raft.Peer, len(initial))
	for i, m := range initial {
		if unnamed {
			m.Name = ""
		}
		context := &journalv1.MemberContext{Version: member.ContextVersion, MemberId: m.ID, Name: m.Name, PeerUrls: m.PeerURLs}
		data, err := context.MarshalVT()
		if err != nil {
			return nil, fmt.Errorf("encoding member %s: %w", m.Name, err)
		}
		peers[i] = raft.Peer{ID: m.ID, Context: data}
	}
	return peers, nil
}
