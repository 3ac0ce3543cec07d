package app

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

// The supported etcd feature gates. As in etcd, they are off by default.
const (
	gateInitialCheck = "InitialCorruptCheck"
	gateCompactHash  = "CompactHashCheck"
)

// Consistency schedules the comparison of the members' key spaces. As in etcd, all checks are off by
// default, because each reads the whole key space of every member.
type Consistency struct {
	// CheckTime is the interval between the leader's comparisons; 0 disables them.
	CheckTime time.Duration
	// CompactHashCheckTime is the interval between comparisons of compaction hashes, if the
	// CompactHashCheck gate is enabled.
	CompactHashCheckTime time.Duration
	Gates                *config.FeatureGates
}

func (c *Consistency) declare(set *config.Set) {
	set.Group("Features", func(f *pflag.FlagSet) {
		f.DurationVar(&c.CheckTime, "corrupt-check-time", 0, "Interval between comparisons of all members' key spaces (0: off).")
		f.DurationVar(&c.CompactHashCheckTime, "compact-hash-check-time", time.Minute, "Interval between checks that compare members' compaction hashes.")
		f.Var(c.Gates, "feature-gates", "Corruption checks to enable: InitialCorruptCheck at start, CompactHashCheck after compactions.")
	})
}

// checksAtStart reports whether the node compares its key space with the others' before it serves.
func (c *Consistency) checksAtStart() bool {
	return c.Gates.Enabled(gateInitialCheck)
}

func (c *Consistency) check() error {
	switch {
	case c.CheckTime < 0:
		return failure.New(failure.Config, fmt.Sprintf("--corrupt-check-time is %s: it must not be negative", c.CheckTime))
	case c.CompactHashCheckTime <= 0:
		return failure.New(failure.Config, fmt.Sprintf("--compact-hash-check-time is %s: it must be more than 0", c.CompactHashCheckTime))
	}
	return nil
}
