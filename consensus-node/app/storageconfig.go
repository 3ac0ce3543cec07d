package app

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/config"
)

// storageConfig holds etcd's flags for where and how the log and the database are written.
type storageConfig struct {
	walDir          string
	noSync, mlock   bool
	compress        bool
	commitInterval  time.Duration
	commitOps       int
	defragMegabytes uint
}

func (c *storageConfig) declare(set *config.Set) {
	set.Group("Storage", func(f *pflag.FlagSet) {
		f.StringVar(&c.walDir, "wal-dir", "", "Directory of the Raft log, for example on its own disk (default \"${data-dir}/member/log\").")
		f.BoolVar(&c.compress, "compress-values", false,
			"Compress values in the database, in the log and between members. Set it on every member; a defragmentation converts existing values. "+
				"etcd and releases before 0.4 then need \"snapshot export\" to read the data.")
		f.DurationVar(&c.commitInterval, "backend-batch-interval", 0,
			"Longest time between database commits (0: "+store.DefaultCommitInterval.String()+", or "+store.QuietInterval.String()+
				" while little is written). Requests do not wait for commits.")
		f.IntVar(&c.commitOps, "backend-batch-limit", 0, "Number of changed rows that triggers an early database commit (0: 20000).")
		f.UintVar(&c.defragMegabytes, "bootstrap-defrag-threshold-megabytes", 0,
			"Defragment the database at start if that frees at least this many MiB (0: never).")
		f.BoolVar(&c.mlock, "memory-mlock", false, "Lock the database in RAM. The locked memory limit (ulimit -l) must exceed its size.")
		f.BoolVar(&c.noSync, "unsafe-no-fsync", false,
			"Do not sync writes to disk. A power failure or kernel crash then loses acknowledged writes and can corrupt the member.")
	})
}
