package background

import (
	"fmt"
	"strconv"
	"time"
)

// CompactionMode selects how the retention is interpreted.
type CompactionMode string

// The values of --auto-compaction-mode.
const (
	Periodic CompactionMode = "periodic"
	Revision CompactionMode = "revision"
)

const (
	revisionInterval = 5 * time.Minute
	periodMax        = time.Hour
	ticksPerPeriod   = 10
)

// ParseRetention parses --auto-compaction-retention as etcd does. A plain number is a count of
// hours, or of revisions in Revision mode. Anything else is a duration, whose nanoseconds count as
// revisions in Revision mode. 0 disables automatic compaction, and a negative value is an error.
func ParseRetention(mode CompactionMode, text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	if n, err := strconv.Atoi(text); err == nil && n >= 0 {
		if mode == Revision {
			return int64(n), nil
		}
		if int64(n) > int64(1<<63-1)/int64(time.Hour) {
			return 0, fmt.Errorf("retention of %s hours is too large", text)
		}
		return int64(n) * int64(time.Hour), nil
	}
	period, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%q is neither a number nor a duration such as 30m", text)
	case period < 0:
		return 0, fmt.Errorf("%q is negative", text)
	}
	return int64(period), nil
}

// CompactionSchedule decides when the leader compacts the history, and at which revision. It has the intervals of
// etcd 3.7 (server/etcdserver/api/v3compactor):
//
//   - Periodic mode with retention R compacts at the revision of R ago, every R or every hour if R exceeds an hour.
//   - Revision mode with retention N compacts every five minutes at N revisions below the head.
//
// The first compaction is due at once, and its revision follows from stored state, so neither a restart nor a change
// of leader postpones it. A failed compaction is retried at the next tick.
//
// It is pure: time is an argument, and one goroutine calls Tick every Interval.
type CompactionSchedule struct {
	Mode CompactionMode
	// Retention is a nonzero result of ParseRetention.
	Retention int64

	// due is the time before which Periodic mode does not compact again.
	due time.Duration
}

// History describes the revisions that a node has.
type History struct {
	Head, Compacted int64
	// Reached returns a revision that the store had certainly reached that long ago.
	Reached func(ago time.Duration) int64
}

func (c *CompactionSchedule) period() time.Duration {
	return min(time.Duration(c.Retention), periodMax)
}

// Interval returns how often to call Tick.
func (c *CompactionSchedule) Interval() time.Duration {
	if c.Mode == Revision {
		return revisionInterval
	}
	// The lower limit keeps a tiny retention from making the caller spin.
	return max(c.period()/ticksPerPeriod, time.Millisecond)
}

// Tick returns the revision to compact at, if a compaction is due. If that succeeds, the caller must call Done.
func (c *CompactionSchedule) Tick(now time.Duration, h History) (at int64, compact bool) {
	switch {
	case c.Mode == Revision:
		at = h.Head - c.Retention
	case now >= c.due:
		at = h.Reached(time.Duration(c.Retention))
	}
	return at, at > max(h.Compacted, 1) // nothing precedes revision 1
}

// Done records that the compaction requested by Tick was completed, by this node or another.
func (c *CompactionSchedule) Done(now time.Duration) { c.due = now + c.period() }
