package server

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	"github.com/holdfastdb/holdfast/lease-service/internal/sequencer"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
)

const (
	// feedVersion is the supported format version of the feed.
	feedVersion = 1
	// silence is how long a source may be silent before another is used.
	silence             = timing.T
	sourceCheckInterval = 200 * time.Millisecond
	feedRetry           = 100 * time.Millisecond
	// fetchTimeout limits the wait for missing changes.
	fetchTimeout = timing.T
)

// source passes feed messages to the service, from the bus or a direct stream, and tracks the
// health of both.
type source struct {
	service *Service

	mu sync.Mutex
	// bus and direct are the times of each source's last message. known is the highest lease sequence known
	// at the last check. A bus message with a lower sequence is late and does not update bus.
	bus, direct time.Duration
	known       uint64
	// stop cancels the current direct stream; nil if there is none.
	stop context.CancelFunc
}

// drop cancels the current direct stream, so that a new one is opened to the preferred node.
func (f *source) drop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stop != nil {
		f.stop()
	}
}

// run follows the bus, and a node directly while the bus is silent or late, until the context ends.
func (f *source) run(ctx context.Context) error {
	state, ok := await.Until(ctx, f.service.cfg.Nodes.State, func(s *cluster.State) bool { return s.ClusterID != 0 })
	if !ok {
		return nil
	}
	if f.service.cfg.Bus != nil {
		onGap := func(bus.Cause) { await.Notify(f.service.fixNow) }
		subscription, err := f.service.cfg.Bus.Subscribe(bus.LeasesSubject(state.ClusterID), f.fromBus, onGap)
		if err != nil {
			return fmt.Errorf("server: subscribe to changes: %w", err)
		}
		defer func() { _ = subscription.Unsubscribe() }() // the bus is about to be closed
	}
	ticker := f.service.cfg.Clock.NewTicker(sourceCheckInterval)
	defer ticker.Stop()
	var direct sync.WaitGroup
	defer direct.Wait()
	var end context.CancelFunc
	for {
		known := f.service.head()
		now := f.service.cfg.Clock.Now()
		f.mu.Lock()
		f.known = known
		silent := f.service.cfg.Bus == nil || now-f.bus > f.service.wait(silence)
		stuck := end != nil && now-f.direct > f.service.wait(silence)
		f.mu.Unlock()
		switch {
		case silent && end == nil:
			var streaming context.Context
			streaming, end = context.WithCancel(ctx)
			direct.Go(func() { f.streamDirectly(streaming) })
		case !silent && end != nil:
			end()
			end = nil
		case stuck:
			f.drop()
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

func (f *source) fromBus(message bus.Message) {
	decoded, err := bus.Decode[feedv1.Message](message)
	if err != nil {
		f.service.cfg.Logger.Warn("failed to decode a bus message", "error", err)
		return
	}
	if state, _ := f.service.cfg.Nodes.State(); state.Published(decoded) && f.service.follow(decoded) {
		f.mu.Lock()
		if decoded.GetLeaseSequence() >= f.known {
			f.bus = f.service.cfg.Clock.Now()
		}
		f.mu.Unlock()
	}
}

// streamDirectly follows a node's feed, reconnecting until the context ends.
func (f *source) streamDirectly(ctx context.Context) {
	for ctx.Err() == nil {
		f.streamOnce(ctx)
		f.service.pause(ctx, feedRetry)
	}
}

func (f *source) streamOnce(ctx context.Context) {
	node, err := f.service.cfg.Nodes.Node()
	if err != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f.mu.Lock()
	f.stop, f.direct = cancel, f.service.cfg.Clock.Now()
	f.mu.Unlock()
	stream, err := node.Feed(ctx, f.service.consensus.feedFrom(f.service.position()))
	for err == nil {
		var message *feedv1.Message
		if message, err = stream.Recv(); err == nil && f.service.follow(message) {
			f.mu.Lock()
			f.direct = f.service.cfg.Clock.Now()
			f.mu.Unlock()
		}
	}
	f.service.cfg.Logger.DebugContext(ctx, "feed stream ended", "node", node.Address, "error", err)
}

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

// follow applies a feed message and reports whether its cluster, generation and version match.
func (s *Service) follow(message *feedv1.Message) bool {
	state, _ := s.cfg.Nodes.State()
	if message.GetVersion() != feedVersion || message.GetClusterId() != state.ClusterID {
		return false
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
	return true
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
