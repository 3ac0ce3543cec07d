package server

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	"github.com/holdfastdb/holdfast/lease-service/internal/sequencer"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/feed"
)

const (
	// feedVersion is the supported format version of the feed.
	feedVersion = 1
	// silence is how long a source may be silent. The heartbeats of an idle lease feed are 0.4 s apart.
	silence = timing.T
	// fetchTimeout limits the wait for missing changes.
	fetchTimeout = timing.T
)

// newFeed returns the follower of the lease changes.
func (s *Service) newFeed() *feed.Follower {
	return feed.NewFollower(feed.Config{
		Cluster: s.cfg.Nodes.Client, Bus: s.cfg.Bus, Silence: silence,
		Position: (*feedv1.Message).GetLeaseSequence, Known: s.head,
		Nodes:   func(string) []string { return s.cfg.Nodes.Addresses() },
		Dial:    s.cfg.Nodes.Pool().Get,
		Request: func() *consensusv1.FeedRequest { return s.consensus.feedFrom(s.position()) },
		Receive: func(m *feedv1.Message, _ bus.Header) { s.follow(m) },
		Gap:     func(string) { await.Notify(s.fixNow) },
		Log:     s.cfg.Logger,
	})
}

// runFeed follows the lease changes until the context ends.
func (s *Service) runFeed(ctx context.Context) error {
	state, ok := await.Until(ctx, s.cfg.Nodes.State, func(s *cluster.State) bool { return s.ClusterID != 0 })
	if !ok {
		return nil
	}
	return s.feed.Run(ctx, bus.LeasesSubject(state.ClusterID))
}

// BusLink describes the service's connection to NATS; see feed.Follower.BusLink.
func (s *Service) BusLink() *consensusv1.BusLink { return s.feed.BusLink() }

// position returns the lease sequence up to which all changes are known, or nil until the lease table has
// been read.
func (s *Service) position() *uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if position, loaded := s.follower.Position(); loaded {
		return &position
	}
	return nil
}

// head returns the highest lease sequence known to exist.
func (s *Service) head() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.follower.Head()
}

// fetch applies the lease changes in (after, upTo] from a node's memory.
func (s *Service) fetch(ctx context.Context, after, upTo uint64) error {
	node, err := s.cfg.Nodes.Node()
	if err != nil {
		return err
	}
	bounded, cancel := s.cfg.Nodes.Ask(ctx, node, fetchTimeout)
	defer cancel()
	stream, err := node.Feed(bounded, s.consensus.feedFrom(&after))
	for err == nil && after < upTo {
		var message *feedv1.Message
		if message, err = stream.Recv(); err != nil {
			break
		}
		if message.GetPreviousLeaseSequence() > after {
			return fmt.Errorf("server: %s no longer holds the lease changes after %d", node.Address, after)
		}
		s.follow(message)
		after = max(after, message.GetLeaseSequence())
	}
	if err != nil {
		return fmt.Errorf("server: fetch lease changes from %s: %w", node.Address, err)
	}
	return nil
}

// follow applies a feed message, unless it has another version or belongs to another cluster.
func (s *Service) follow(message *feedv1.Message) {
	state, _ := s.cfg.Nodes.State()
	if message.GetVersion() != feedVersion || message.GetClusterId() != state.ClusterID {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Clock.Now() // under the lock, so that it is not earlier than an acknowledged keepalive
	s.revision = max(s.revision, message.GetHeadRevision())
	s.follower.NoteHead(message.GetLeaseSequence())
	if len(message.GetLeaseChanges()) > 0 {
		s.applyLocked(now, s.follower.Accept(message.GetLeaseChanges()))
	}
	s.followedLocked(now)
}

// applyLocked passes changes to the core and publishes the resulting events. The caller holds the
// lock.
func (s *Service) applyLocked(now time.Duration, changes []*feedv1.LeaseChange) {
	if len(changes) == 0 {
		return
	}
	epoch := s.core.Epoch()
	var events []decider.Event
	for _, change := range changes {
		var err error
		if events, err = s.core.Apply(now, change, events); err != nil {
			// The follower and the core have diverged, which is a bug. Recover by reading the
			// table.
			s.cfg.Logger.Error("lease changes out of sequence", "error", err)
			s.follower = sequencer.Follower{}
			await.Notify(s.fixNow)
			break
		}
	}
	if s.core.Epoch() != epoch {
		log := s.cfg.Logger.Info
		if view := s.core.LeaseMembership(); len(view.GetInstances())+len(view.GetDeparted()) <= 1 {
			// no lease has moved
			log = s.cfg.Logger.Debug
		}
		log("lease-service membership changed", "epoch", s.core.Epoch(), "instances",
			len(s.core.LeaseMembership().GetInstances()), "owned", s.core.Owned())
		await.Notify(s.beatNow)
	}
	s.announceLocked(events)
	s.changedLocked()
}

// followedLocked tracks how long the same lease changes have been missing. The timer restarts only when all
// of them have arrived, not on any progress: a delayed feed advances constantly but never reaches the
// sequence of the last heartbeat. The caller holds the lock.
func (s *Service) followedLocked(now time.Duration) {
	behind := s.follower.Behind()
	position, _ := s.follower.Position()
	if behind && (!s.behind || position >= s.owed) {
		s.behindSince, s.owed = now, s.follower.Head()
	}
	if behind && !s.behind {
		await.Notify(s.fixNow) // it starts the timer of the repair
	}
	s.behind = behind
}
