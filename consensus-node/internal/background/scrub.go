package background

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Pacing of the scrub. A pass over 8 GiB takes a little over two hours.
const (
	scrubBytesPerSecond = 1 << 20
	// scrubRest is the pause before each pass, which sets the pace for a small database.
	scrubRest = 15 * time.Second
	// scrubStepPause is the shortest pause between two steps.
	scrubStepPause = 20 * time.Millisecond
)

// Scrub compares the database with its checksum again and again until ctx ends, to find damage in data that no one
// reads. The StorageChecker reports that damage.
func Scrub(ctx context.Context, database *store.Store) error {
	for pause := scrubRest; clock.Pause(ctx, pause) == nil; {
		checked, complete, err := database.Scrub()
		pause = max(scrubStepPause, time.Duration(float64(checked)/scrubBytesPerSecond*float64(time.Second)))
		if complete || err != nil {
			pause += scrubRest
		}
	}
	return nil
}
