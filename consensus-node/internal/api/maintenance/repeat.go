package maintenance

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// repeatWindow is the time that a client may take between two calls of one command.
	repeatWindow = 10 * timing.T
	// Commits free some pages at any time. A tenth of the file, or churnBytesMin if that is more, is not worth a repeat.
	churnBytesMin = 1 << 20
)

// defragmentInputs are what changes the result of a defragmentation, besides writes.
type defragmentInputs struct {
	compacted   int64
	compressing bool
	authVersion uint64 // values with different readers are compressed separately
}

// defragmented is the outcome of a defragmentation.
type defragmented struct {
	inputs    defragmentInputs
	freeBytes int64
	// until is the time before which another request counts as a repeat.
	until time.Time
}

func (s *Service) defragmentInputs() defragmentInputs {
	inputs := defragmentInputs{compressing: s.backend.Store.Compressing()}
	_, inputs.compacted = s.backend.Node.Revisions()
	if state := s.backend.Node.State(); state != nil {
		inputs.authVersion = uint64(state.Auth.Version())
	}
	return inputs
}

func (s *Service) freeBytes() int64 { return s.backend.Store.Size() - s.backend.Store.SizeInUse() }

// justDefragmented reports whether a defragmentation has just finished, and another would free next to nothing.
func (s *Service) justDefragmented(ctx context.Context) bool {
	last := s.defragmented.Load()
	return last != nil && time.Now().Before(last.until) && s.finishCompaction(ctx) == nil && s.defragmentInputs() == last.inputs &&
		s.freeBytes()-last.freeBytes < max(s.backend.Store.Size()/10, churnBytesMin)
}
