package server

import (
	"sync/atomic"

	"github.com/holdfastdb/holdfast/services/memory"
)

const (
	// waitingMax limits the keepalives that wait for a state change, and separately those that wait for a linearizable
	// read. It shrinks with a small memory budget. Further keepalives wait at their proxies, which retry them.
	waitingMax = 1 << 14
	// These are the approximate memory of a waiting keepalive, and of a response that waits for its proxy.
	questionBytes, queuedAnswerBytes = 224, 112
)

// usage is the service's part of the process's memory budget, at the last tick. The budget reads it without the
// service's lock. Keepalives use buffers and not a queue, because a lease must not expire while other work uses up the
// budget.
type usage struct {
	timers, keepAlives atomic.Int64
}

func (u *usage) track(budget *memory.Budget) {
	budget.Track("lease_timers", u.timers.Load)
	budget.Track("lease_keepalives", u.keepAlives.Load)
}

// measureLocked updates the usage. The caller holds the lock.
func (s *Service) measureLocked() {
	bytes := (len(s.parked) + len(s.existenceChecks) + len(s.checking)) * questionBytes
	for st := range s.streams {
		bytes += st.sendQueue.Queued() * queuedAnswerBytes
	}
	s.usage.keepAlives.Store(int64(bytes))
	s.usage.timers.Store(int64(s.core.Bytes()))
}

// measureStream adds the responses of a stream to the usage, until remove is called.
func (s *Service) measureStream(st *stream) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams[st] = struct{}{}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.streams, st)
	}
}
