package background

import (
	"fmt"
	"strconv"
	"time"
)

// The leader compacts the history with the same timing as etcd 3.7
// (server/etcdserver/api/v3compactor).
//
// CompactionSchedule is pure: time is an argument, and the result is the revision to compact at. One
// goroutine calls Tick every Interval.
//
//   - Periodic mode with retention R samples the revision every R/10, or every six minutes if R
//     exceeds an hour. Once R has elapsed, it compacts at the revision of R ago, and repeats every
//     R, or every hour if R exceeds an hour.
//   - Revision mode with retention N compacts every five minutes at N revisions below the head.
//
// Only the leader compacts, but every node samples, so a new leader that has been running for R
// knows the revision of R ago. A failed compaction is retried at the next tick. One that another
// leader has already performed counts as done.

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
	samplesPerPeriod = 10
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

// CompactionSchedule is the state of automatic compaction on one node.
type CompactionSchedule struct {
	mode      CompactionMode
	retention int64

	// samples holds the head revision sampled once per Interval, oldest first.
	samples []int64
	// The next compaction is due once due has elapsed after since, the time of the last compaction
	// or of NewCompactionSchedule.
	due   time.Duration
	since time.Duration
	// done is the revision of the last finished compaction, asked that of the one in progress.
	done, asked int64
}

// NewCompactionSchedule returns a schedule that starts at now with the given head revision. retention must be a
// nonzero result of ParseRetention.
func NewCompactionSchedule(
	mode CompactionMode, retention int64, now time.Duration, revision int64,
) *CompactionSchedule {
	c := &CompactionSchedule{mode: mode, retention: retention, since: now}
	if mode == Periodic {
		c.due = time.Duration(retention)
		c.sample(revision)
	}
	return c
}

// Interval returns how often to call Tick.
func (c *CompactionSchedule) Interval() time.Duration {
	if c.mode == Revision {
		return revisionInterval
	}
	// The lower limit keeps a tiny retention from making the caller spin.
	return max(min(time.Duration(c.retention), periodMax)/samplesPerPeriod, time.Millisecond)
}

// Tick takes the current time and head revision, and returns the revision to compact at if a
// compaction is due and this node is the leader. If the compaction succeeds, the caller must call
// Done before the next Tick.
func (c *CompactionSchedule) Tick(now time.Duration, leader bool, revision int64) (at int64, compact bool) {
	at, compact = c.decide(now, revision)
	if c.mode == Periodic {
		c.sample(revision)
	}
	if !leader || !compact {
		return 0, false
	}
	c.asked = at
	return at, true
}

func (c *CompactionSchedule) decide(now time.Duration, revision int64) (at int64, compact bool) {
	if c.mode == Revision {
		at = revision - c.retention
		return at, at > 0 && at != c.done
	}
	at = c.samples[0]
	return at, now-c.since >= c.due && at != c.done
}

// Done records that the compaction requested by Tick was completed, by this node or another.
func (c *CompactionSchedule) Done(now time.Duration) {
	c.done, c.since = c.asked, now
	c.due = min(time.Duration(c.retention), periodMax)
}

// sample appends a revision and keeps the samples of one retention period, including both ends.
func (c *CompactionSchedule) sample(revision int64) {
	c.samples = append(c.samples, revision)
	if keep := int(c.retention/int64(c.Interval())) + 1; len(c.samples) > keep {
		c.samples = c.samples[len(c.samples)-keep:]
	}
}
