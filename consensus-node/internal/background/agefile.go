package background

import (
	"log/slog"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
)

const (
	// shortestSaveInterval is the shortest time between two writes of the ages.
	shortestSaveInterval = time.Second
	// A restart loses the time since the last write, which is at most 1/lostShare of the run or shortestSaveInterval.
	lostShare = 32
)

// ageFile keeps Ages in the data directory. It writes often at first, so that short runs count too.
type ageFile struct {
	dir datadir.Dir
	log *slog.Logger
	// intervalMax limits the time between two writes.
	intervalMax time.Duration

	due     time.Duration
	failing bool
}

// save writes the ages if that is due, and returns the time of the next write. Both times count from the start of
// the run. A member whose history is fully compacted writes nothing.
func (f *ageFile) save(ages *Ages, now time.Duration) (next time.Duration) {
	if now < f.due {
		return f.due
	}
	f.due = now + max(shortestSaveInterval, min(now/lostShare, f.intervalMax))
	if ages.Empty() {
		return f.due
	}
	err := f.dir.WriteAges(ages.Encode(now))
	if err != nil && !f.failing {
		f.log.Warn("failed to store the ages of revisions, so a restart will delay automatic compaction", "error", err)
	}
	f.failing = err != nil
	return f.due
}
