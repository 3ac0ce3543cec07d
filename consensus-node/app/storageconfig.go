package app

import (
	"context"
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

// defragmentAtStart implements --bootstrap-defrag-threshold-megabytes. A failure leaves the database as
// it was, so the member starts anyway.
func (n *Node) defragmentAtStart() {
	const megabyte = 1 << 20
	database, threshold := n.disk.Store, n.cfg.storage.defragMegabytes
	before := database.Size()
	if threshold == 0 || max(before-database.SizeInUse(), 0)/megabyte < int64(threshold) {
		return
	}
	release, err := n.volume.ClaimCopy(database.CopySize())
	if err == nil {
		defer release()
		err = database.Defragment(context.Background())
	}
	if err != nil {
		n.log.Warn("failed to defragment the database at start", "error", err)
		return
	}
	n.log.Info("defragmented the database at start", "bytes_before", before, "bytes_after", database.Size())
}
