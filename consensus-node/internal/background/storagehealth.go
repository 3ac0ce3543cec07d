package background

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// This file watches a member's storage: free disk space, damage to the database, and the
// quota.

// checkInterval is how often the disk and the quota are checked. Heavy writes trigger additional
// checks of the disk.
const checkInterval = 500 * time.Millisecond

var errOutgrown = errors.New("the database has filled its memory map, so this member has stopped replicating: " +
	"restart it with the voters' --compress-values and --quota-backend-bytes, and defragment it")

// StorageChecker reports a damaged database and low disk space to Raft (raftnode.Condition). Such a fault keeps the
// member from leading, and is what its health check and Status report.
type StorageChecker struct {
	Disk  *space.Monitor
	Store *store.Store
	Raft  *raftnode.Node
	Log   *slog.Logger
	// Dir is named in reports of missing space.
	Dir datadir.Dir
	// Dispute returns why the member's data cannot be trusted, or nil.
	Dispute func() error
	// Outgrown reports whether the file has reached its limit on a member that raises no alarm for that. It then
	// stops replicating, as on a full disk.
	Outgrown func() bool
	// DamageFound triggers a check.
	DamageFound <-chan struct{}
	// Changed is called when the member has become unhealthy or healthy.
	Changed func()

	// As of the last check.
	low, short, damaged, lost bool
	durable                   uint64
}

// Run checks the storage until ctx ends.
func (h *StorageChecker) Run(ctx context.Context) error {
	ticker := clock.Boottime{}.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C():
		case <-h.Disk.Due():
		case <-h.DamageFound:
		case <-ctx.Done():
			return nil
		}
		h.Check()
	}
}

// Check checks the storage once. It must not be called concurrently with Run.
func (h *StorageChecker) Check() {
	if durable := h.Store.Durable(); durable != h.durable { // the member is catching up from the log, so it needs no snapshot
		if h.durable = durable; h.short {
			h.Disk.ForgetSnapshot()
		}
	}
	disk, err := h.Disk.Check()
	if err != nil {
		h.Log.Debug("free disk space is unknown", "error", err)
	}
	fault, damage := h.spaceFault(disk), h.Store.Damage()
	short := disk.Shortage != space.Shortage{}
	if short && !h.short {
		h.Log.Warn("this member cannot catch up: its disk cannot hold the leader's snapshot", "error", fault)
	}
	outgrown, headroom := h.Outgrown(), disk.HeadroomBytes
	if outgrown {
		fault, headroom = cmp.Or(fault, errOutgrown), 0
	}
	if damage != nil {
		fault = fmt.Errorf("%w; %s", damage, store.DamageRemedy)
	}
	wasFaulty := h.Raft.Fault() != nil
	fault = cmp.Or(fault, h.Dispute())
	h.Raft.SetCondition(raftnode.Condition{Fault: fault, LowSpace: disk.Low || outgrown, HeadroomBytes: headroom})

	switch {
	case disk.Low && !h.low:
		h.Log.Warn("low on disk space: this member stops leading and replicating until space is freed",
			"free_bytes", disk.FreeBytes, "reserve_bytes", disk.ReserveBytes)
	case h.low && !disk.Low:
		h.Log.Info("the disk has enough free space again", "free_bytes", disk.FreeBytes, "reserve_bytes", disk.ReserveBytes)
	}
	switch {
	case damage != nil && !h.damaged:
		h.Log.Error("the database is damaged: this member stops leading and serves no stored values or snapshots", "error", damage, "remedy", store.DamageRemedy)
	case damage == nil && h.damaged:
		h.Log.Info("the database is no longer damaged")
	}
	h.low, h.short, h.damaged = disk.Low, short, damage != nil
	h.logLost()
	if wasFaulty != (fault != nil) {
		h.Changed()
	}
}

// logLost names the lost values when they are first known. They are no fault, because the member serves all other keys.
func (h *StorageChecker) logLost() {
	lost := h.Store.Lost()
	if !h.lost {
		for _, v := range lost {
			h.Log.Error("a damaged value cannot be read", "key", v.Key, "revision", v.Revision.Main, "latest", v.Latest, "remedy", store.LostRemedy)
		}
	}
	h.lost = len(lost) > 0
}

// spaceFault adds to disk.Err where to find space.
func (h *StorageChecker) spaceFault(disk space.State) error {
	err := disk.Err()
	if err == nil {
		return nil
	}
	if aside := h.Dir.SetAsidePaths(); len(aside) > 0 {
		return fmt.Errorf("%w: grow the volume, or move or delete the old data in %s", err, strings.Join(aside, ", "))
	}
	if disk.Shortage != (space.Shortage{}) {
		return fmt.Errorf("%w: grow the volume of %s, or remove other files from it", err, h.Dir.Path)
	}
	return err
}

// MeteredLog reports the growth of the Raft log to the disk monitor.
type MeteredLog struct {
	raftnode.Log
	Disk *space.Monitor
}

// Append implements raftnode.Log.
func (l MeteredLog) Append(entries []*raftpb.Entry, hs *raftpb.HardState, sync bool) error {
	bytes := 0
	for _, e := range entries {
		bytes += len(e.GetData())
	}
	l.Disk.Wrote(bytes)
	return l.Log.Append(entries, hs, sync)
}
