package stage

import (
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

// A Timeline has one point for each timelineStep in which it advanced, and at most pointsMax.
const (
	timelineStep = 2 * time.Millisecond
	pointsMax    = 1 << 13
)

// Timeline records when revisions passed one step on their way to a watch. Its memory is fixed, so the times of
// old revisions become less exact, but they are never too early. It is safe for concurrent use. A nil Timeline
// records nothing.
type Timeline struct {
	highest atomic.Int64

	mu     sync.Mutex
	points []point
}

// point means that all revisions up to this one had passed at a time.
type point struct {
	revision int64
	at       Time
}

// Pass records that all revisions up to this one have passed by now.
func (t *Timeline) Pass(revision int64) {
	if t != nil && revision > t.highest.Load() {
		t.PassAt(revision, Now())
	}
}

// PassAt is Pass for a given time. It does not change the times of revisions that have already passed.
func (t *Timeline) PassAt(revision int64, at Time) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if revision <= t.highest.Load() {
		return
	}
	t.highest.Store(revision)
	const step = Time(timelineStep)
	if n := len(t.points); n > 0 && t.points[n-1].at/step == at/step {
		t.points[n-1] = point{revision, at}
		return
	}
	if len(t.points) == pointsMax { // drop every second point of the older half
		for i := range pointsMax / 4 {
			t.points[i] = t.points[2*i+1]
		}
		t.points = append(t.points[:pointsMax/4], t.points[pointsMax/2:]...)
	}
	t.points = append(t.points, point{revision, at})
}

// When returns the earliest time at which a revision is known to have passed, or latest if that is earlier.
func (t *Timeline) When(revision int64, latest Time) Time {
	if t == nil || revision > t.highest.Load() {
		return latest
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	i := sort.Search(len(t.points), func(i int) bool { return t.points[i].revision >= revision })
	if i == len(t.points) {
		return latest
	}
	return min(t.points[i].at, latest)
}
