package peers

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/transport"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Tracker keeps the transport's peers equal to the member list, publishes this member's name and
// client URLs, and detects its removal.
type Tracker struct {
	// Self holds this member's ID, name and client URLs.
	Self      *consensusv1.Member
	Dir       datadir.Dir
	Disk      *datadir.Disk
	Views     *node.Views
	Raft      *raftnode.Node
	Events    *Events
	Addresses *Addresses
	Transport *transport.Transport
	Server    *transport.Server
	Client    Client
	Founder   *FounderCheck
	// SetMember records Self when this member is the leader.
	SetMember func(context.Context, *consensusv1.Member) (*consensusv1.SetMemberResponse, error)
	// Linger is how long Run waits after this member has applied its own removal, so that the commit
	// reaches the others and the response reaches the client.
	Linger time.Duration
	Log    *slog.Logger

	peers map[uint64][]string // known to the transport
}

// Run tracks the member list until ctx ends. It returns an error if this member is removed.
func (t *Tracker) Run(ctx context.Context) error {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		if err := t.Sync(); err != nil { //nolint:contextcheck // a peer lives as long as the transport
			_ = clock.Pause(ctx, t.Linger)
			return err
		}
		// Check after every change, because a replayed log entry may restore an older name or client URLs.
		var retry <-chan time.Time
		if !t.Listed() {
			t.publish(ctx)
			retry = ticker.C
		}
		select {
		case <-t.Events.changed:
		case <-t.Events.removed:
			return t.Dir.RemovedError(t.Self.GetId())
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}

// Sync sets the transport's peers to the listed members, or to the initial ones while the list is
// empty, plus those that have announced themselves. It returns an error if this member was removed. It must
// not be called concurrently with Run.
func (t *Tracker) Sync() error {
	self, list := t.Self.GetId(), t.Views.Members()
	if list.IsRemoved(self) {
		return t.Dir.RemovedError(self)
	}
	members := list.Members()
	if len(members) == 0 {
		members = t.Disk.Initial
	}
	peers := map[uint64][]string{}
	for _, id := range t.Addresses.Members(list) {
		peers[id] = t.Addresses.Of(member.Member{ID: id})
	}
	for i, m := range members {
		if m.ID == self {
			t.Disk.Store.SetCommitSlot(i, len(members)) // stagger database commits, so that they never delay a quorum
		}
		peers[m.ID] = t.Addresses.Of(m)
	}
	delete(peers, self)
	for id, urls := range peers {
		if err := t.Transport.AddPeer(id, urls); err != nil && !slices.Equal(urls, t.peers[id]) {
			t.Log.Warn("failed to add a member to the raft transport: if its peer URLs are invalid, run etcdctl member update", "member", fmt.Sprintf("%x", id), "error", err)
		}
	}
	for id := range t.peers {
		if _, stays := peers[id]; !stays {
			t.Transport.RemovePeer(id)
			t.Server.Evict(id)
		}
	}
	t.peers = peers
	return nil
}

// Listed reports whether the applied member list has this member's name and client URLs, in a generation
// that has its generation.
func (t *Tracker) Listed() bool {
	state := t.Views.State()
	if state == nil || state.GenerationPending() {
		return false
	}
	self, ok := state.Members.Get(t.Self.GetId())
	return ok && self.Name == t.Self.GetName() && slices.Equal(self.ClientURLs, t.Self.GetClientUrls())
}

// publish makes one attempt to record this member's name and client URLs.
func (t *Tracker) publish(ctx context.Context) {
	ctx, cancel := t.Client.Within(ctx, QueryTimeout)
	defer cancel()
	leaderID := t.Raft.Status().Leader
	if leaderID != 0 {
		t.Founder.End()
	}
	var err error
	if leader, _ := t.Views.Members().Get(leaderID); leader.ID == t.Self.GetId() {
		_, err = t.SetMember(ctx, t.Self)
	} else {
		err = t.Client.SetMember(ctx, leader, t.Self)
	}
	if err != nil {
		t.Log.Debug("this member's name and client URLs are not recorded yet", "error", err)
	}
}

// Levels reports the cluster's feature levels. Both are 0 once the node has stopped.
type Levels struct {
	Views     *node.Views
	Transport *transport.Transport
}

// InUse returns the feature level of the applied state.
func (l Levels) InUse() feature.Level {
	if state := l.Views.State(); state != nil {
		return state.Level
	}
	return 0
}

// Usable returns the highest level that may be proposed.
func (l Levels) Usable() feature.Level {
	state := l.Views.State()
	if state == nil {
		return 0
	}
	var supported []feature.Level
	for _, m := range state.Members.Members() {
		// Every release that may join has auth, so enabling it need not wait for a member that is down.
		supported = append(supported, max(l.Transport.FeatureLevel(m.ID), feature.Auth))
	}
	return feature.Usable(state.Level, supported)
}
