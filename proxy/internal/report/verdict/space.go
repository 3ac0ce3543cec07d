package verdict

import (
	"fmt"
	"strconv"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

const (
	// quotaShareHigh is the share of the quota in use that causes a warning. Below quotaShareFreed, a NOSPACE
	// alarm only needs to be disarmed.
	quotaShareHigh  = 0.8
	quotaShareFreed = 0.7
	// compactionOverdue is how long a client that compacts may pause. Kubernetes compacts every 5 minutes.
	compactionOverdue = 30 * time.Minute
	// Growth causes a warning from supersededMin superseded revisions, if it fills the quota within growthHorizon.
	supersededMin = 100
	growthHorizon = 90 * day
)

// quotaShare returns the share of a member's quota that is in use, or 0 if it has none or did not answer. Free
// pages of the file do not count.
func (i Instance) quotaShare() float64 {
	if i.Status.GetDbSizeQuota() <= 0 {
		return 0
	}
	return float64(i.Status.GetDbSizeInUse()) / float64(i.Status.GetDbSizeQuota())
}

func (i Instance) quotaUse() string {
	return size(i.Status.GetDbSizeInUse()) + " of " + size(i.Status.GetDbSizeQuota())
}

// fullest returns the up-to-date member that is closest to its quota, or the zero Instance. Any member's alarm
// stops writes.
func (c cluster) fullest() (fullest Instance) {
	for _, m := range c.where(Instance.replicates) {
		if m.quotaShare() > fullest.quotaShare() {
			fullest = m
		}
	}
	return fullest
}

// freeSpace returns the step that makes room in the quota.
func (c cluster) freeSpace() string {
	revision := "REVISION"
	if known := c.fullest().Status.GetHeader().GetRevision(); known > 0 {
		revision = strconv.FormatInt(known, 10)
	}
	return "Drop the history with `holdfast ctl compact " + revision + "`. If that frees too little, " +
		"delete keys and compact to the new revision, or raise --quota-backend-bytes."
}

func (c cluster) nearQuota() *statusv1.Finding {
	m := c.fullest()
	if m.quotaShare() < quotaShareHigh || m.quotaShare() >= 1 || m.reports("NOSPACE") {
		return nil
	}
	return finding(warning, c.freeSpace(), "The quota is %d%% full on %s (%s)", int(100*m.quotaShare()), m.GetName(), m.quotaUse())
}

// uncompacted warns of a growing history. It uses the longest observation, because a member that has just
// started also counts its catching up as growth.
func (c cluster) uncompacted() *statusv1.Finding {
	var growth *statusv1.Growth
	for _, m := range c.where(Instance.replicates) {
		if g := m.Description.GetGrowth(); g.GetPeriodMs() > growth.GetPeriodMs() {
			growth = g
		}
	}
	m, period := c.fullest(), milliseconds(growth.GetPeriodMs())
	free := m.Status.GetDbSizeQuota() - m.Status.GetDbSizeInUse()
	compacts := c.current().GetGrowth().GetAutoCompaction() || growth.GetCompacted() && period < compactionOverdue
	if compacts || growth.GetSuperseded() < supersededMin || growth.GetBytes() <= 0 || free <= 0 || m.reports("NOSPACE") {
		return nil
	}
	left := float64(period) * float64(free) / float64(growth.GetBytes())
	if left > float64(growthHorizon) {
		return nil
	}
	return finding(warning, "Set --auto-compaction-retention, for example to 1h, unless a client compacts.",
		"The history grows without compaction: at %s per %s, the quota is full in about %s",
		size(growth.GetBytes()), roughly(period), roughly(time.Duration(left)))
}

// size formats a number of bytes in decimal units.
func size(bytes int64) string {
	value, units := float64(bytes)/1000, []string{"kB", "MB", "GB", "TB"}
	for ; value >= 999.5 && len(units) > 1; units = units[1:] {
		value /= 1000
	}
	return fmt.Sprintf("%.3g %s", value, units[0])
}
