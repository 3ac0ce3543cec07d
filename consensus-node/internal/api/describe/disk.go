package describe

import (
	"math"
	"slices"
	"sync"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// Syncs remembers the durations of the last syncs of the Raft log. It is safe for concurrent use.
type Syncs struct {
	mu     sync.Mutex
	tookUs [200]uint64
	count  uint64
}

// Add records a sync.
func (s *Syncs) Add(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tookUs[s.count%uint64(len(s.tookUs))] = uint64(took.Microseconds())
	s.count++
}

func (s *Syncs) list() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.tookUs[:min(s.count, uint64(len(s.tookUs)))])
}

func (s *Service) disk() *statusv1.Disk {
	state := s.Disk.State()
	disk := &statusv1.Disk{ReserveBytes: state.ReserveBytes, SyncUs: s.Syncs.list()}
	if state.ReserveBytes > 0 && state.FreeBytes < math.MaxInt64 { // it has been measured
		disk.FreeBytes = &state.FreeBytes
	}
	return disk
}
