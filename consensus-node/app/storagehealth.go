package app

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/store"
	"github.com/holdfastdb/holdfast/services/clock"
)

// spaceInterval is how often the disk and the quota are checked. Heavy writes trigger additional
// checks of the disk.
const spaceInterval = 500 * time.Millisecond

// storageHealth turns a damaged database and low disk space into the member's Raft condition. That
// keeps the member from leading, and is what its health check and Status report.
type storageHealth struct {
	disk  *space.Monitor
	store *store.Store
	raft  *raftnode.Node
	log   *slog.Logger
	// damageFound triggers a check.
	damageFound <-chan struct{}
	// changed is called when the member has become unhealthy or healthy.
	changed func()

	low, damaged bool // as of the last check
}

// run checks the storage until ctx ends.
func (h *storageHealth) run(ctx context.Context) error {
	ticker := clock.Boottime{}.NewTicker(spaceInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C():
		case <-h.disk.Due():
		case <-h.damageFound:
		case <-ctx.Done():
			return nil
		}
		h.check()
	}
}

func (h *storageHealth) check() {
	disk, err := h.disk.Check()
	if err != nil {
		h.log.Debug("free disk space is unknown", "error", err)
	}
	fault, damage := disk.Err(), h.store.Damage()
	if damage != nil {
		fault = fmt.Errorf("%w; %s", damage, store.DamageRemedy)
	}
	h.raft.SetCondition(raftnode.Condition{Fault: fault, LowSpace: disk.Low, HeadroomBytes: disk.HeadroomBytes})

	switch {
	case disk.Low && !h.low:
		h.log.Warn("low on disk space: this member stops leading and replicating until space is freed",
			"free_bytes", disk.FreeBytes, "reserve_bytes", disk.ReserveBytes)
	case h.low && !disk.Low:
		h.log.Info("the disk has enough free space again", "free_bytes", disk.FreeBytes, "reserve_bytes", disk.ReserveBytes)
	}
	switch {
	case damage != nil && !h.damaged:
		h.log.Error("the database is damaged: this member stops leading and sends no snapshots", "error", damage, "remedy", store.DamageRemedy)
	case damage == nil && h.damaged:
		h.log.Info("the database is no longer damaged")
	}
	wasFaulty := h.low || h.damaged
	h.low, h.damaged = disk.Low, damage != nil
	if wasFaulty != (fault != nil) {
		h.changed()
	}
}

// metrics declares the gauges of the storage's health.
func (h *storageHealth) metrics(gauge func(name, help string, value func() float64)) {
	gauge("holdfast_disk_space_low", "1 while this member is low on disk space.", func() float64 { return truth(h.disk.State().Low) })
	gauge("holdfast_disk_free_bytes", "Free space on the volume of the data directory.",
		func() float64 { return float64(h.disk.State().FreeBytes) })
	gauge("holdfast_disk_quorum_space_low", "1 while this member leads and refuses writes because no quorum has disk space.",
		func() float64 { return truth(h.raft.WritesRestricted()) })
	gauge("holdfast_store_damaged", "1 while this member's database is known to be damaged.",
		func() float64 { return truth(h.store.Damage() != nil) })
}

// meteredLog reports the growth of the Raft log to the disk monitor.
type meteredLog struct {
	raftnode.Log
	disk *space.Monitor
}

func (l meteredLog) Append(entries []*raftpb.Entry, hs *raftpb.HardState, sync bool) error {
	bytes := 0
	for _, e := range entries {
		bytes += len(e.GetData())
	}
	l.disk.Wrote(bytes)
	return l.Log.Append(entries, hs, sync)
}
