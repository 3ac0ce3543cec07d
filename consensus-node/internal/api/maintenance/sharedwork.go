package maintenance

import (
	"context"
	"sync"
)

// sharedWork runs one job at a time for many callers. All callers that arrive during a run share the
// next run, so callers that time out and retry do not build a backlog.
type sharedWork struct {
	mu   sync.Mutex
	busy bool       // a goroutine is running the job
	next *sharedRun // not started yet; nil if no caller is waiting
}

type sharedRun struct {
	done chan struct{}
	err  error
}

// do waits for a run that starts after the call and returns its error. The run outlives ctx.
func (s *sharedWork) do(ctx context.Context, work func() error) error {
	s.mu.Lock()
	if s.next == nil {
		s.next = &sharedRun{done: make(chan struct{})}
	}
	run := s.next
	if !s.busy {
		s.busy = true
		go s.work(work)
	}
	s.mu.Unlock()
	select {
	case <-run.done:
		return run.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// work runs the job repeatedly until no caller is waiting.
func (s *sharedWork) work(work func() error) {
	for run := s.begin(); run != nil; run = s.begin() {
		run.err = work()
		close(run.done)
	}
}

func (s *sharedWork) begin() *sharedRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	run := s.next
	s.next, s.busy = nil, run != nil
	return run
}
