package outlier

import (
	"math"
	"slices"
	"time"
)

// NoQuorum is the result of QuorumSync for a voter that reaches too few others.
const NoQuorum = time.Duration(math.MaxInt64)

// syncCountsFor is how long the last sync of an idle log stands for the next one.
const syncCountsFor = 30 * time.Second

// disk is what a voter has last reported about its storage.
type disk struct {
	sync   time.Duration
	faulty bool
}

func (v *voter) disk() disk {
	d := disk{faulty: v.report.GetFaulty()}
	if time.Duration(v.report.GetSyncAgeNs()) <= syncCountsFor {
		d.sync = time.Duration(v.report.GetSyncNs())
	}
	return d
}

// reaches reports whether v is this member, or both directions of the link to it work.
func (d *Detector) reaches(now time.Duration, v *voter) bool {
	return v == d.self || v.link.answered(now, silentRounds*d.interval)
}

// seenBy returns the disk of v, or false if the other voter does not reach v. If this member does not reach v itself,
// it takes the other's word.
func (d *Detector) seenBy(now time.Duration, other, v *voter) (_ disk, reached bool) {
	if other == d.self || other == v {
		return v.disk(), d.reaches(now, v)
	}
	for _, link := range other.report.GetDistances() {
		if link.GetMemberId() != v.id || link.GetSilent() {
			continue
		}
		if d.reaches(now, v) {
			return v.disk(), true
		}
		return disk{sync: time.Duration(link.GetSyncNs()), faulty: link.GetFaulty()}, true
	}
	return disk{}, false
}

// QuorumSync returns how long the logs of the fastest quorum around a voter take to sync. That quorum consists of the
// voter, which may be this member, and of others that it reaches. counts selects those that may be part of it.
//
// It returns NoQuorum unless the reports show such a quorum, so a voter that is down never counts.
func (d *Detector) QuorumSync(
	now time.Duration, around uint64, counts func(id uint64, faulty bool) bool,
) time.Duration {
	center := d.voter(around)
	if !d.Active() || center == nil || !d.reaches(now, center) || !counts(around, center.disk().faulty) {
		return NoQuorum
	}
	syncs := make([]time.Duration, 0, 8) // on the stack
	for _, v := range d.voters {
		if seen, reached := d.seenBy(now, center, v); v != center && reached && counts(v.id, seen.faulty) {
			syncs = append(syncs, seen.sync)
		}
	}
	needed := d.quorum() - 1
	if len(syncs) < needed {
		return NoQuorum
	}
	slices.Sort(syncs)
	return max(center.disk().sync, syncs[needed-1])
}

// Writing returns how long another voter's log takes to sync if it is writing now, and otherwise 0. It also returns 0
// for a voter that this member does not reach.
func (d *Detector) Writing(now time.Duration, id uint64) time.Duration {
	v := d.voter(id)
	if v == nil || v == d.self || !d.reaches(now, v) || v.report.GetSyncAgeNs() > 0 {
		return 0
	}
	return v.disk().sync
}
