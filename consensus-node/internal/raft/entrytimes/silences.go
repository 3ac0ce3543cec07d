package entrytimes

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Silences records when the followers of this member did not answer its heartbeats, so that a read that
// has waited for a quorum can name them. It is safe for concurrent use.
type Silences struct {
	mu sync.Mutex
	// least is the shortest pause between two answers that is a silence.
	least     time.Duration
	followers map[uint64]follower
}

type follower struct {
	// heard is the time of its last answer, or 0 while another member leads.
	heard stage.Time
	// from and until are the times of its last silence that has ended.
	from, until stage.Time
}

// Tick must be called once per heartbeat interval. A silence goes on while there is no leader.
func (s *Silences) Tick(interval time.Duration, self, leader uint64, voters []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.followers == nil {
		s.least, s.followers = 2*interval, map[uint64]follower{}
	}
	maps.DeleteFunc(s.followers, func(id uint64, _ follower) bool { return !slices.Contains(voters, id) })
	now := stage.Now()
	for _, id := range voters {
		switch {
		case id == self, leader == 0:
		case leader != self:
			s.followers[id] = s.ended(s.followers[id], now, 0)
		case s.followers[id].heard == 0:
			s.followers[id] = follower{heard: now}
		}
	}
}

// ended returns f with its current silence, if any, ended now.
func (s *Silences) ended(f follower, now, heard stage.Time) follower {
	if f.heard != 0 && now.Sub(f.heard) > s.least {
		f.from, f.until = f.heard, now
	}
	f.heard = heard
	return f
}

// Heard records an answer to a heartbeat.
func (s *Silences) Heard(from uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.followers[from]; f.heard != 0 {
		now := stage.Now()
		s.followers[from] = s.ended(f, now, now)
	}
}

// Stages returns a stage for each follower that was silent after a time, unless the others were a quorum.
func (s *Silences) Stages(after stage.Time) (silent []stage.Stage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := stage.Now()
	for id, f := range s.followers {
		if f = s.ended(f, now, 0); f.until > after {
			silent = append(silent, stage.Stage{Name: stage.Ack, Member: id, Start: f.from, End: f.until, Outcome: "silent"})
		}
	}
	if len(s.followers)-len(silent) >= (len(s.followers)+1)/2 {
		return nil
	}
	return silent
}
