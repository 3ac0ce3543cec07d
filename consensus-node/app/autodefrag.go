package app

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/background/autodefrag"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/config"
)

// autoDefragConfig holds the flags of automatic defragmentation.
type autoDefragConfig struct {
	enabled   bool
	threshold autodefrag.Threshold
	delay     time.Duration
}

func (c *autoDefragConfig) declare(set *config.Set) {
	set.Group("Automatic defragmentation", func(f *pflag.FlagSet) {
		f.BoolVar(&c.enabled, "auto-defrag", false,
			"Defragment when enough of the database file is free, one member at a time.")
		f.Int64Var(&c.threshold.Percent, "auto-defrag-free-percent", 50, "Minimum free share of the database file for --auto-defrag, from 1 to 99.")
		f.Int64Var(&c.threshold.Bytes, "auto-defrag-free-bytes", 64<<20, "Minimum free bytes in the database file for --auto-defrag.")
		f.DurationVar(&c.delay, "auto-defrag-delay", time.Minute, "How long the free space must stay above both thresholds before --auto-defrag starts.")
	})
}

func (c *autoDefragConfig) check() error {
	switch {
	case !c.enabled:
		return nil
	case c.threshold.Percent < 1 || c.threshold.Percent > 99:
		return failure.New(failure.Config, fmt.Sprintf("--auto-defrag-free-percent is %d: it must be from 1 to 99", c.threshold.Percent))
	case c.threshold.Bytes < 0:
		return failure.New(failure.Config, fmt.Sprintf("--auto-defrag-free-bytes is %d: it must not be negative", c.threshold.Bytes))
	case c.delay < 0:
		return failure.New(failure.Config, fmt.Sprintf("--auto-defrag-delay is %v: it must not be negative", c.delay))
	}
	return nil
}

func (n *Node) buildAutoDefrag() {
	local := autodefrag.Local{
		ClusterID: n.clusterID, MemberID: n.memberID, RequestBytesMax: int64(n.cfg.RequestBytesMax),
		Node: n.machine, Views: n.views, Raft: n.raft, Store: n.disk.Store, Disk: n.volume, Guard: n.space,
		Client: n.client,
	}
	n.defrag = &autodefrag.Loop{Member: local, Threshold: n.cfg.autoDefrag.threshold, Delay: n.cfg.autoDefrag.delay, Log: n.log}
}

// autoDefragParts returns no part without --auto-defrag.
func (n *Node) autoDefragParts() []lifecycle.Part {
	if !n.cfg.autoDefrag.enabled {
		return nil
	}
	return []lifecycle.Part{{Name: "defragmentation", Run: n.defrag.Run}}
}
