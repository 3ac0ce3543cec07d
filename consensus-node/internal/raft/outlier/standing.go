package outlier

import (
	"time"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// Standing is what the reports say about a voter's fitness to lead, apart from a Verdict. It is the zero value for a
// voter that has sent none.
type Standing struct {
	// Answers is set if the voter has just echoed a report, and Silent if it has only done so earlier.
	Answers, Silent bool
	// CutOff is set if too few voters answer it for a quorum.
	CutOff bool
	// Suspected is set if this member has evidence that it is slow, which may become a Verdict.
	Suspected bool
	// Faulty, Yielding and Priority are from its Local.
	Faulty, Yielding bool
	Priority         int64
}

// Standing returns the standing of a voter, which may be this member.
func (d *Detector) Standing(now time.Duration, id uint64) Standing {
	v := d.voter(id)
	if v == nil || v.report == nil {
		return Standing{}
	}
	reached := len(d.voters)
	for _, link := range v.report.GetDistances() {
		if link.GetSilent() {
			reached--
		}
	}
	return Standing{
		Answers: d.reaches(now, v), Silent: d.silent(now, v),
		CutOff: reached < d.quorum(), Suspected: v.suspicion.score >= scoreLikely,
		Faulty: v.report.GetFaulty(), Yielding: v.report.GetYielding(), Priority: v.report.GetPriority(),
	}
}

func (d *Detector) silent(now time.Duration, v *voter) bool {
	return v.link.echoed && !v.link.answered(now, silentRounds*d.interval)
}

// distances returns this member's links for its report.
func (d *Detector) distances(now time.Duration) []*peerv1.Distance {
	links := make([]*peerv1.Distance, 0, len(d.voters))
	for _, v := range d.voters {
		if v == d.self {
			continue
		}
		link := &peerv1.Distance{MemberId: v.id, RoundTripNs: int64(v.link.distance()), Silent: !d.reaches(now, v)}
		disk := v.disk()
		link.Faulty = disk.faulty
		if disk.sync >= d.heartbeat { // otherwise the links would change with every report
			link.SyncNs = int64(disk.sync)
		}
		links = append(links, link)
	}
	return links
}

func sameDistance(a, b *peerv1.Distance) bool {
	return a.GetMemberId() == b.GetMemberId() && a.GetRoundTripNs() == b.GetRoundTripNs() &&
		a.GetSilent() == b.GetSilent() && a.GetSyncNs() == b.GetSyncNs() && a.GetFaulty() == b.GetFaulty()
}

// hasDistances reports whether v is known to have this member's current distances. A voter that has lost them in a
// restart is not calm, which ends the rest.
func (d *Detector) hasDistances(v *voter) bool {
	return d.resting && v.link.lastEchoed >= d.distancesFrom
}

// RoundTrip returns the distance between two voters, as either has reported it. If neither has, it returns the
// distance by way of this member, in which a link that has not been measured counts as 0.
func (d *Detector) RoundTrip(a, b uint64) time.Duration {
	ab, ba := d.reported(a, b), d.reported(b, a)
	switch {
	case ab != 0 && ba != 0:
		return min(ab, ba)
	case ab != 0 || ba != 0:
		return ab + ba
	}
	return d.reported(d.self.id, a) + d.reported(d.self.id, b)
}

func (d *Detector) reported(from, to uint64) time.Duration {
	if v := d.voter(from); v != nil {
		for _, link := range v.report.GetDistances() {
			if link.GetMemberId() == to {
				return time.Duration(link.GetRoundTripNs())
			}
		}
	}
	return 0
}
