package app

import (
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/background"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/quota"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

// SpaceConfig holds etcd's flags for the storage quota and for compaction.
type SpaceConfig struct {
	// QuotaBytes is the quota; 0 means etcd's default and a negative value means none.
	QuotaBytes       int64
	CompactMode      *config.Choice
	CompactRetention string
	// CompactBatch and CompactSleep pace the physical part of a compaction.
	CompactBatch uint
	CompactSleep time.Duration

	retention int64 // the parsed CompactRetention
}

func newSpaceConfig() SpaceConfig {
	return SpaceConfig{CompactMode: config.NewChoice(string(background.Periodic), string(background.Revision))}
}

func (c *SpaceConfig) declare(set *config.Set) {
	set.Group("Space", func(f *pflag.FlagSet) {
		f.Int64Var(&c.QuotaBytes, "quota-backend-bytes", 0, "Database size in use at which writes are rejected (0: 2 GiB, negative: no limit).")
		f.Var(c.CompactMode, "auto-compaction-mode", "Unit of --auto-compaction-retention: \"periodic\" for time or \"revision\" for revisions.")
		f.StringVar(&c.CompactRetention, "auto-compaction-retention", "0", "History to keep, as hours, a duration such as 30m, or revisions (0: all).")
		f.UintVar(&c.CompactBatch, "compaction-batch-limit", node.DefaultCompactBatch, "Maximum number of revisions dropped in one compaction step.")
		f.DurationVar(&c.CompactSleep, "compaction-sleep-interval", node.DefaultCompactSleep, "Pause between compaction steps.")
	})
}

func (c *SpaceConfig) finish() error {
	var err error
	mode := background.CompactionMode(c.CompactMode.String())
	if c.retention, err = background.ParseRetention(mode, c.CompactRetention); err != nil {
		return failure.New(failure.Config, fmt.Sprintf("--auto-compaction-retention: %v", err))
	}
	if c.CompactSleep < 0 {
		return failure.New(failure.Config, fmt.Sprintf("--compaction-sleep-interval is %v: it must not be negative", c.CompactSleep))
	}
	return nil
}

// unboundedMapBytes is the mmap size of a database without a quota. Unused address space costs nothing. A
// file that fills three quarters of it raises the NOSPACE alarm, and the next start maps twice the file size.
const unboundedMapBytes = 256 << 30

// mapBytes returns the database's mmap size. It is twice the quota, which leaves space for deletions,
// revocations and pages pinned by readers once the quota is reached.
func (c *SpaceConfig) mapBytes() int {
	bytes := quota.Bytes(c.QuotaBytes)
	if bytes < 0 {
		return unboundedMapBytes
	}
	const boundMax = 1 << 43 // a process has 2^47 bytes of address space, and Defragment maps a second file
	return max(store.DefaultMapBytes, int(2*min(bytes, boundMax)))
}

// warn logs questionable settings.
func (c *SpaceConfig) warn(log *slog.Logger) {
	if c.QuotaBytes > quota.SuggestedMaxBytes {
		log.Warn("quota exceeds the maximum value that etcd suggests", "quota_bytes", c.QuotaBytes, "suggested_max_bytes", int64(quota.SuggestedMaxBytes))
	}
}

// volume returns the size and free space of the data directory's volume.
func (c *Config) volume() (vfs.Usage, error) {
	if c.diskFree != nil {
		free, err := c.diskFree()
		return vfs.Usage{FreeBytes: free, TotalBytes: math.MaxInt64}, err
	}
	return vfs.OS{}.Usage(c.DataDir)
}

// logVolume returns the size and free space of the Raft log's volume.
func (c *Config) logVolume() (vfs.Usage, error) {
	if c.storage.walDir == "" {
		return c.volume()
	}
	return vfs.OS{}.Usage(c.storage.walDir)
}

// logDiskBytes returns how many bytes of entries the Raft log may keep for lagging members on its
// volume, or 0 if that is unknown.
func (c *Config) logDiskBytes() uint64 {
	const volumeShare = 8
	volume, err := c.logVolume()
	if err != nil {
		return 0
	}
	return uint64(volume.TotalBytes / volumeShare)
}
