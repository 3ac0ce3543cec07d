package app

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
)

// etcd's feature gates that are supported, off unless asked for, as in etcd.
const (
	gateInitialCheck = "InitialCorruptCheck"
	gateCompactHash  = "CompactHashCheck"
)

// Consistency is when the members' key spaces are compared. Everything is off by default, as in etcd: a comparison reads the whole key
// space of every member once.
type Consistency struct {
	// CheckTime is the time between the leader's comparisons; 0 is off.
	CheckTime time.Duration
	// CompactHashCheckTime is how often the leader looks whether there was a compaction to compare at, if that gate is open.
	CompactHashCheckTime time.Duration
	Gates                *config.FeatureGates
}

func newConsistency() Consistency {
	return Consistency{Gates: config.NewFeatureGates(gateInitialCheck, gateCompactHash)}
}

func (c *Consistency) declare(set *config.Set) {
	set.Group("Features", func(f *pflag.FlagSet) {
		f.DurationVar(&c.CheckTime, "corrupt-check-time", 0, "time between comparisons of all members' key spaces (0: off)")
		f.DurationVar(&c.CompactHashCheckTime, "compact-hash-check-time", time.Minute, "time between looks at compactions to compare at")
		f.Var(c.Gates, "feature-gates", "InitialCorruptCheck=true|false,CompactHashCheck=true|false (default false)")
	})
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
