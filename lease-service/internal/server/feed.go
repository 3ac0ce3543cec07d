package server

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	"github.com/holdfastdb/holdfast/lease-service/internal/sequencer"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/bus"
)

const (
	// feedVersion is the format version of the feed that is spoken here.
	feedVersion = 1
	// silence is how long a source may say nothing before another is used; it speaks ten times as often.
	silence    = time.Second
	sourceLook = 250 * time.Millisecond
	feedRetry  = 100 * time.Millisecond
	// fetchTimeout bounds the wait for changes that are missing.
	fetchTimeout = time.Second
)

// source is where changes come from.
type source struct {
	mu sync.Mutex
	// bus and direct are when each last spoke. A bus that tells less than known, the head at the last look, is late, which is no better than silent.
	bus, direct time.Duration
	known       uint64
	// stop ends the direct stream of the moment, nil if there is none.
	stop context.CancelFunc
}

// drop ends the direct stream of the moment, so that the next one is to another node.
func (f *source) drop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stop != nil {
		f.stop()
	}
}

// runFeed follows the bus, and a node directly while the bus is silent or late, until the context ends.
func (s *Service) runFeed(ctx context.Context) error {
	cluster, ok := s.awaitCluster(ctx)
	if !ok {
		return nil
	}
	if s.cfg.Bus != nil {
		subscription, err := s.cfg.Bus.Subscribe(bus.LeasesSubject(cluster), s.fromBus, func(bus.Cause) { signal(s.fixNow) })
		if err != nil {
			return fmt.Errorf("server: subscribe to changes: %w", err)
		}
		defer func() { _ = subscription.Unsubscribe() }() // the bus is about to be closed
	}
	ticker := s.cfg.Clock.NewTicker(sourceLook)
	defer ticker.Stop()
	var direct sync.WaitGroup
	defer direct.Wait()
	var end context.CancelFunc
	for {
		known := s.head()
		now := s.cfg.Clock.Now()
		s.source.mu.Lock()
		s.source.known = known
		silent := s.cfg.Bus == nil || now-s.source.bus > silence
		stuck := end != nil && now-s.source.direct > silence
		s.source.mu.Unlock()
		switch {
		case silent && end == nil:
			var streaming context.Context
			streaming, end = context.WithCancel(ctx)
			direct.Go(func() { s.streamDirectly(streaming) })
		case !silent && end != nil:
			end()
			end = nil
		case stuck:
			s.source.drop()
		}
		select {
		case <-ticker.C():
		case <-ctx.Done():
			if end != nil {
				end()
			}
			return nil
		}
	}
}

// awaitCluster waits until a node has told which cluster this is.
func (s *Service) awaitCluster(ctx context.Context) (uint64, bool) {
	for {
		cluster, changed := s.cfg.Nodes.Cluster()
		if cluster != 0 {
			return cluster, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, false
		}
	}
}

// decode gives what is of interest here: not the changes of keys.
func decode(message bus.Message) (*feedv1.Message, error) {
	if message.Value != nil {
		return bus.Decode[feedv1.Message](message)
	}
	return sequencer.Decode(message.Payload)
}

func (s *Service) fromBus(message bus.Message) {
	decoded, err := decode(message)
	if err != nil {
		s.cfg.Logger.Warn("a message on the bus was not understood", "error", err)
		return
	}
	if s.follow(decoded) {
		s.source.mu.Lock()
		if decoded.GetLeaseSequence() >= s.source.known {
			s.source.bus = s.cfg.Clock.Now()
		}
		s.source.mu.Unlock()
	}
}

// streamDirectly follows one node after the other until the context ends.
func (s *Service) streamDirectly(ctx context.Context) {
	for ctx.Err() == nil {
		s.streamOnce(ctx)
		s.pause(ctx, feedRetry)
	}
}

func (s *Service) streamOnce(ctx context.Context) {
	node, err := s.cfg.Nodes.Node()
	if err != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.source.mu.Lock()
	s.source.stop, s.source.direct = cancel, s.cfg.Clock.Now()
	s.source.mu.Unlock()
	stream, err := node.Feed(ctx, s.feedFrom(s.position()))
	for err == nil {
		var message *feedv1.Message
		if message, err = stream.Recv(); err == nil && s.follow(message) {
			s.source.mu.Lock()
			s.source.direct = s.cfg.Clock.Now()
			s.source.mu.Unlock()
		}
	}
	s.cfg.Logger.DebugContext(ctx, "feed stream ended", "node", node.Address, "error", err)
}

// position is up to where the lease sequence is known, nil before the first table.
func (s *Service) position() *uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if position, loaded := s.follower.Position(); loaded {
		return &position
	}
	return nil
}

// head is the highest step of the lease sequence that anybody told.
func (s *Service) head() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.follower.Head()
}

func (s *Service) feedFrom(position *uint64) *consensusv1.FeedRequest {
	return &consensusv1.FeedRequest{Name: s.cfg.Instance.GetName(), AfterLeaseSequence: position}
}

// fetch takes in the lease changes of (after, upTo] from what a node holds in memory.
func (s *Service) fetch(ctx context.Context, after, upTo uint64) error {
	node, err := s.cfg.Nodes.Node()
	if err != nil {
		return err
	}
	bounded, cancel := s.cfg.Nodes.Ask(ctx, node, fetchTimeout)
	defer cancel()
	stream, err := node.Feed(bounded, s.feedFrom(&after))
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

// follow takes in a feed message that has just arrived and tells whether it is one of this cluster and version.
func (s *Service) follow(message *feedv1.Message) bool {
	cluster, _ := s.cfg.Nodes.Cluster()
	if message.GetVersion() != feedVersion || message.GetClusterId() != cluster {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Clock.Now() // not before the lock: a keepalive that took it first would count for less than it was acknowledged for
	s.revision = max(s.revision, message.GetHeadRevision())
	s.follower.Told(message.GetLeaseSequence())
	if len(message.GetLeaseChanges()) > 0 {
		s.applyLocked(now, s.follower.Accept(message.GetLeaseChanges(), nil))
	}
	s.followedLocked(now)
	return true
}

// applyLocked hands changes to the core and announces what follows from them. The caller holds the lock.
func (s *Service) applyLocked(now time.Duration, changes []*feedv1.LeaseChange) {
	if len(changes) == 0 {
		return
	}
	epoch := s.core.Epoch()
	var events []decider.Event
	for _, change := range changes {
		var err error
		if events, err = s.core.Apply(now, change, events); err != nil {
			// The follower and the core went apart, which is a mistake of this program: begin anew with a table.
			s.cfg.Logger.Error("lease changes out of sequence", "error", err)
			s.follower = sequencer.Follower{}
			signal(s.fixNow)
			break
		}
	}
	if s.core.Epoch() != epoch {
		s.cfg.Logger.Info("lease view changed", "epoch", s.core.Epoch(), "instances", len(s.core.View().GetInstances()), "owned", s.core.Owned())
		signal(s.beatNow)
	}
	s.announceLocked(events)
	s.changedLocked()
}

// followedLocked notes since when the same changes are missing. Progress alone is not enough: a feed that is late makes some all the time and
// never comes as far as the last heartbeat told. The caller holds the lock.
func (s *Service) followedLocked(now time.Duration) {
	behind := s.follower.Behind()
	position, _ := s.follower.Position()
	if behind && (!s.behind || position >= s.owed) {
		s.behindSince, s.owed = now, s.follower.Head()
	}
	s.behind = behind
}
