package lease

import (
	"sync"
	"time"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// keepBinding converts batches to Keeper.KeepAlives messages, which do not support cancellation.
type keepBinding struct {
	stream      leasev1.Keeper_KeepAlivesClient
	target      string // name of the instance; empty on a direct stream
	incarnation uint64
	silence     *silence
	failed      func()
}

func (b *keepBinding) Send(keepAlives []*leasev1.KeepAlive, _ []uint64, taken uint64) error {
	if len(keepAlives) > 0 {
		b.silence.owe(len(keepAlives))
	}
	return b.stream.Send(&leasev1.KeepAliveBatch{KeepAlives: keepAlives, Taken: taken, Instance: b.target, Incarnation: b.incarnation})
}

func (b *keepBinding) Recv() ([]*leasev1.KeepAliveAnswer, uint64, error) {
	message, err := b.stream.Recv()
	if err != nil {
		b.failed()
		return nil, 0, err
	}
	b.silence.owe(-len(message.GetAnswers()))
	return message.GetAnswers(), message.GetTaken(), nil
}

// silence measures how long nothing has arrived while responses are outstanding.
type silence struct {
	// wait gives the current length of a wait: a stream may outlive the settings of the nodes.
	wait            func(timing.Wait) time.Duration
	limit           timing.Wait
	suspect, expire func()

	mu    sync.Mutex
	timer *time.Timer
	owed  int
	// waited is the length of the silence when the timer fires next.
	waited timing.Wait
}

// watchSilence returns a silence that calls suspect after each suspectAfter, and expire at the limit.
func watchSilence(wait func(timing.Wait) time.Duration, limit timing.Wait, suspect, expire func()) *silence {
	s := &silence{wait: wait, limit: limit, suspect: suspect, expire: expire}
	s.timer = time.AfterFunc(wait(limit), s.fire)
	s.timer.Stop()
	return s
}

// owe adjusts the number of outstanding responses. more is positive after a send, and zero or
// negative after a receive.
func (s *silence) owe(more int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.owed
	s.owed += more
	switch {
	case s.owed == 0:
		s.timer.Stop()
	case before == 0 || more <= 0:
		s.waited = suspectAfter
		s.timer.Reset(s.wait(suspectAfter))
	}
}

func (s *silence) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.owed == 0:
	case s.waited >= s.limit:
		s.expire()
	default:
		s.suspect()
		step := min(suspectAfter, s.limit-s.waited)
		s.waited += step
		s.timer.Reset(s.wait(step))
	}
}
