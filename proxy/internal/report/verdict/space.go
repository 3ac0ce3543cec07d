package verdict

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

const (
	// quotaShareHigh is the share of the quota in use that causes a warning. Below it, a NOSPACE alarm has lost
	// its cause.
	quotaShareHigh = 0.8
	// compactionOverdue is how long a client that compacts may pause. Kubernetes compacts every 5 minutes.
	compactionOverdue = 30 * time.Minute
	// A forecast needs supersededMin superseded revisions in a period of at least growthPeriodLeast.
	supersededMin     = 100
	growthPeriodLeast = 10 * time.Minute
	// growthHorizon is how many times the observed period a forecast looks ahead: a week for the longest period, an hour.
	growthHorizon = 7 * 24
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

// fullest returns the up-to-date voter that is closest to its quota, or the zero Instance. Its alarm stops writes.
func (c cluster) fullest() Instance { return c.voters().closestToQuota() }

func (c cluster) closestToQuota() (fullest Instance) {
	for _, m := range c.where(Instance.replicates) {
		if m.quotaShare() > fullest.quotaShare() {
			fullest = m
		}
	}
	return fullest
}

// betterSettings returns the flags with which a voter that has room holds the same data as m, or "".
func (c cluster) betterSettings(m Instance) string {
	for _, v := range c.voters().where(Instance.replicates) {
		var flags []string
		if v.Description.GetCompression().GetActive() && !m.Description.GetCompression().GetWanted() {
			flags = append(flags, "--compress-values")
		}
		if quota := v.Status.GetDbSizeQuota(); quota > m.Status.GetDbSizeQuota() {
			flags = append(flags, fmt.Sprint("--quota-backend-bytes=", quota))
		}
		if len(flags) > 0 && v.quotaShare() < quotaShareHigh {
			return strings.Join(flags, " and ") + ", as on " + label(v.Instance)
		}
	}
	return ""
}

// freeSpace returns the step that makes room in a member's quota. It prefers those that delete nothing.
func (c cluster) freeSpace(m Instance) string {
	if flags := c.betterSettings(m); flags != "" {
		return "Restart " + label(m.Instance) + " with " + flags + ", and run `holdfast ctl defrag --cluster`; or remove that member."
	}
	if c.current().GetImporting() { // it refuses deletions and compactions
		return "Restart the members with a higher --quota-backend-bytes. " +
			"This cluster copies another one, so its keys and history shrink only when those of the other do."
	}
	revision := "REVISION"
	if known := m.Status.GetHeader().GetRevision(); known > 0 {
		revision = strconv.FormatInt(known, 10)
	}
	noHistory := m.Description.GetNoHistory()
	// An undo that the quota has stopped may have written nothing, so the members cannot know of it.
	compact := "the history only if no `holdfast undo` is unfinished or still needed: `holdfast ctl compact " +
		revision + "` discards all earlier values for good. To keep them, raise --quota-backend-bytes instead."
	const deleteKeys = "delete keys and compact to the new revision, which no undo can take back"
	const deleteOrRaise = deleteKeys + ", or raise --quota-backend-bytes."
	if m.defragmentationFrees() {
		verb := "Compress"
		if !m.Description.GetCompression().GetActive() {
			verb = "Once --compress-values is in effect, compress"
		}
		otherwise := "drop " + compact
		if noHistory {
			otherwise = deleteOrRaise
		}
		return verb + " the older values with `holdfast ctl defrag --cluster`. Only if that frees too little, " + otherwise
	}
	if noHistory {
		return "The current keys use the space, so " + deleteOrRaise
	}
	return "Drop " + compact + " If a compaction frees too little, " + deleteKeys + "."
}

// nearQuota warns of the fullest voter or, if the voters have room, of a learner that would stop writes once it votes.
func (c cluster) nearQuota() *statusv1.Finding {
	m, effect := c.fullest(), ""
	if m.quotaShare() >= 1 || m.reportsNoSpace() {
		return nil
	}
	if m.quotaShare() < quotaShareHigh {
		m, effect = c.closestToQuota(), "; that limits writes once it is promoted or recovered from"
	}
	if m.quotaShare() < quotaShareHigh {
		return nil
	}
	return finding(warning, c.freeSpace(m), "The quota is %d%% full on %s (%s)%s", int(100*m.quotaShare()), m.GetName(), m.quotaUse(), effect)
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
	evident := period >= growthPeriodLeast && growth.GetSuperseded() >= supersededMin && growth.GetBytes() > 0
	if compacts || !evident || free <= 0 || m.reportsNoSpace() {
		return nil
	}
	periodsLeft := float64(free) / float64(growth.GetBytes())
	if periodsLeft > growthHorizon {
		return nil
	}
	step := "Set --auto-compaction-retention, for example to 1h, unless a client compacts."
	if c.current().GetImporting() {
		step = "Set --auto-compaction-retention, for example to 1h, on the cluster that this one copies."
	}
	return finding(warning, step+" An undo of older changes then needs a backup.",
		"The history grows without compaction: at %s per hour, the quota is full in about %s",
		size(int64(float64(growth.GetBytes())/period.Hours())), roughly(time.Duration(periodsLeft*float64(period))))
}

// size formats a number of bytes in decimal units, with three digits. With two, a database that is close to its
// quota would seem to have reached it.
func size(bytes int64) string { return humanize.BytesN(uint64(bytes), 3) }
