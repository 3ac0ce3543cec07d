package bus

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

// natsSubscription is a subscription on a natsBus. nats.go calls it from two goroutines: one
// delivers messages and may be slow, the other delivers connection events and must not wait for the
// first.
type natsSubscription struct {
	bus     *natsBus
	subject string
	sub     atomic.Pointer[nats.Subscription] // nil until there is a connection
	handler func(Message)
	onGap   func(Cause)

	mu      sync.Mutex // held while handler or onGap runs
	stopped bool
	dropped int // last seen value of the NATS subscription's Dropped counter

	gapsMu sync.Mutex
	gaps   []Cause // not yet reported; each cause at most once
}

func (b *natsBus) Subscribe(subject string, handler func(Message), onGap func(Cause)) (Subscription, error) {
	if !validSubject(subject) {
		return nil, ErrSubject
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped.Load() {
		return nil, ErrClosed
	}
	s := &natsSubscription{bus: b, subject: subject, handler: handler, onGap: onGap}
	if b.up.Load() {
		s.attach(b.conn.Load())
	}
	b.subscriptions[s] = true
	return s, nil
}

// attach subscribes on the established connection c, unless already subscribed. The caller holds
// the bus's lock. Do not call it while disconnected: nats.go holds the connection's lock for the
// duration of each connection attempt.
func (s *natsSubscription) attach(c *nats.Conn) {
	if s.sub.Load() != nil {
		return
	}
	sub, err := c.Subscribe(s.subject, s.receive)
	if err != nil {
		return // the connection has just been closed
	}
	_ = sub.SetPendingLimits(s.bus.limits.PendingMessagesMax, s.bus.limits.PendingBytesMax) // fails only if closed
	s.sub.Store(sub)
}

func (s *natsSubscription) receive(m *nats.Msg) {
	if s.bus.ignores(m.Subject) {
		return
	}
	s.bus.received.Add(1)
	s.mu.Lock()
	if !s.stopped {
		// nats.go reports only the first drop until the subscription has caught up; the counter has them all.
		if n, err := m.Sub.Dropped(); err == nil && n != s.dropped {
			s.dropped = n
			s.note(SlowConsumer)
		}
		s.reportGapsLocked()
		s.handler(Message{Subject: m.Subject, Header: Header(m.Header), Payload: m.Data})
	}
	s.mu.Unlock()
	s.reportGaps()
}

// gap records a gap and reports it. If the handler is running, the handler's goroutine reports the
// gap when the handler returns.
func (s *natsSubscription) gap(cause Cause) {
	s.note(cause)
	s.reportGaps()
}

func (s *natsSubscription) note(cause Cause) {
	s.gapsMu.Lock()
	defer s.gapsMu.Unlock()
	if !slices.Contains(s.gaps, cause) {
		s.gaps = append(s.gaps, cause)
	}
}

// reportGaps reports the recorded gaps to onGap. It must be called after releasing s.mu, so that gaps
// recorded while the lock was held are not missed.
func (s *natsSubscription) reportGaps() {
	for s.untold() && s.mu.TryLock() {
		s.reportGapsLocked()
		s.mu.Unlock()
	}
}

func (s *natsSubscription) untold() bool {
	s.gapsMu.Lock()
	defer s.gapsMu.Unlock()
	return len(s.gaps) > 0
}

func (s *natsSubscription) reportGapsLocked() {
	s.gapsMu.Lock()
	gaps := s.gaps
	s.gaps = nil
	s.gapsMu.Unlock()
	for _, cause := range gaps {
		if !s.stopped {
			s.onGap(cause)
		}
	}
}

func (s *natsSubscription) Unsubscribe() error {
	s.bus.mu.Lock()
	delete(s.bus.subscriptions, s)
	s.bus.mu.Unlock()
	s.mu.Lock() // waits for a running handler
	s.stopped = true
	s.mu.Unlock()
	sub := s.sub.Load()
	if sub == nil {
		return nil
	}
	if err := sub.Unsubscribe(); err != nil && !errors.Is(err, nats.ErrConnectionClosed) {
		return fmt.Errorf("bus: unsubscribe: %w", err)
	}
	return nil
}
