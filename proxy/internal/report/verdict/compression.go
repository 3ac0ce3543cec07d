package verdict

import statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"

// gainShareMax is the share of its size that a database may keep for compression to be worth recommending.
const gainShareMax = 0.75

// compression reports whether --compress-values works on all members, what it saves, and what it could save.
func (c cluster) compression() []*statusv1.Finding {
	members := c.where(func(m Instance) bool { return m.Description != nil })
	wanted := members.where(func(m Instance) bool { return m.Description.GetCompression().GetWanted() })
	waiting := wanted.where(func(m Instance) bool { return !m.Description.GetCompression().GetActive() })
	var setting *statusv1.Finding
	switch {
	case len(wanted) > 0 && len(wanted) < len(members):
		setting = members.without(wanted).list(warning, "Set the flag on all members or on none.",
			"--compress-values is not set on some members")
	case len(waiting) > 0:
		setting = waiting.list(warning, "It starts once every listed member has connected to the leader.",
			"--compress-values is not in effect yet")
	}
	m := c.fullest()
	if m.Status == nil && len(members) > 0 { // no quota
		m = members[0]
	}
	return []*statusv1.Finding{setting, m.compressionRatio(len(wanted) == 0), m.compressionGain()}
}

// plainBytes returns what the member's database would use without compression.
func (i Instance) plainBytes() int64 {
	return i.Status.GetDbSizeInUse() + i.Description.GetCompression().GetSavedBytes()
}

// compressionRatio reports what the member saves. off says that no member has the flag.
func (i Instance) compressionRatio(off bool) *statusv1.Finding {
	state, stored, step := i.Description.GetCompression(), i.Status.GetDbSizeInUse(), ""
	if stored <= 0 || !state.GetActive() && state.GetSavedBytes() == 0 {
		return nil
	}
	if quota := i.Status.GetDbSizeQuota(); off && quota > 0 && i.plainBytes() > quota {
		step = "The flag is off, and the expanded values would exceed the quota. Set --compress-values, or raise --quota-backend-bytes."
	} else if off {
		step = "The flag is off. `holdfast ctl defrag --cluster` expands the remaining values."
	}
	return finding(ok, step, "Compression stores %s in %s (ratio %.1f)", size(i.plainBytes()), size(stored), float64(i.plainBytes())/float64(stored))
}

// compressedBytes estimates what the member's database would use if all values were compressed, or returns 0.
func (i Instance) compressedBytes() int64 {
	return int64(i.Description.GetCompression().GetEstimatedShare() * float64(i.plainBytes()))
}

// defragmentationFrees reports whether a defragmentation would compress the member's database to well below its quota.
func (i Instance) defragmentationFrees() bool {
	state, expected := i.Description.GetCompression(), float64(i.compressedBytes())
	return state.GetWanted() && expected > 0 &&
		expected <= gainShareMax*float64(i.Status.GetDbSizeInUse()) && expected < quotaShareHigh*float64(i.Status.GetDbSizeQuota())
}

func (i Instance) compressionGain() *statusv1.Finding {
	state, stored, expected := i.Description.GetCompression(), i.Status.GetDbSizeInUse(), i.compressedBytes()
	gains := float64(expected) <= gainShareMax*float64(stored)
	switch {
	case expected <= 0 || state.GetWanted() && (!gains || !state.GetActive()):
		return nil
	case !gains:
		return finding(ok, "", "--compress-values would save little of the %s in use", size(stored))
	case state.GetWanted():
		return finding(ok, "Run `holdfast ctl defrag --cluster`.", "A defragmentation would compress the %s in use to about %s", size(stored), size(expected))
	}
	return finding(ok, "Set it on every member, then run `holdfast ctl defrag --cluster`.",
		"--compress-values would shrink the %s in use to about %s", size(stored), size(expected))
}
