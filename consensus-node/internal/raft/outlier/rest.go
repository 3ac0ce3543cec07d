package outlier

import "time"

// restHeartbeats is the number of heartbeat intervals between the rounds of a resting Detector. Twice that is less than
// silentRounds, so a report that just misses an echo does not make its sender silent.
const restHeartbeats = 3

// A member does not rest if it has more than workMax entries and reads in workRounds, which is about 50 a second. Its reports
// then cost little beside that work, and a slow member is found a few tenths of a second sooner.
const workMax, workRounds = 50, 12

// Resting reports whether rounds are rare, because no voter has been loaded or measured anything slow for a
// while. They are then timed by Tick, and need no timer of their own.
func (d *Detector) Resting() bool { return d.resting }

// Tick must be called at each tick of Raft. It reports whether a resting Detector needs a round now: the pause
// is over, or there is something to report. It ignores local.CPU.
func (d *Detector) Tick(now time.Duration, local Local) (due bool) {
	late := now-d.ticked > d.heartbeat+slowMargin
	rested := d.resting
	if d.ticked = now; d.loaded(now, local.Work) || rested && (late || d.eventful(local)) {
		d.wake(now)
	} else if rested && now+d.heartbeat/2 >= d.due {
		d.due = now
	}
	return rested && d.due <= now
}

func (d *Detector) loaded(now time.Duration, work uint64) bool {
	loaded := work > d.work+workMax
	if now >= d.workUntil {
		d.work, d.workUntil = work, now+workRounds*d.interval
	}
	return loaded
}

// wake makes a round due, and keeps the rounds frequent for as long as its reports count.
func (d *Detector) wake(now time.Duration) {
	if d.calmFrom = now + staleRounds*d.interval; d.resting {
		d.resting, d.due = false, now
	}
}

// eventful reports whether this member has had to wait, or has news for the choice of a leader.
func (d *Detector) eventful(local Local) bool {
	var farthest time.Duration
	for _, v := range d.voters {
		farthest = max(farthest, v.link.distance())
	}
	exceeds := func(l Latency, trips time.Duration) bool {
		return l.Age <= recentFor && l.Took > trips*farthest+slowMargin
	}
	last := d.self.report
	return exceeds(local.Sync, 0) || exceeds(local.Commit, 1) || exceeds(local.Read, 2) ||
		local.Faulty != last.GetFaulty() || local.Yielding != last.GetYielding() || local.Priority != last.GetPriority()
}

// calm reports whether this member has had no evidence against any voter for a while.
func (d *Detector) calm(now time.Duration) bool {
	for _, v := range d.voters {
		if v.suspicion.score > 0 || v.suspicion.confirmed || !d.reaches(now, v) {
			d.wake(now)
		}
	}
	return now >= d.calmFrom
}

// restIfAllCalm ends a round. It postpones the next one if the latest reports of all voters are calm.
func (d *Detector) restIfAllCalm(now time.Duration) {
	for _, v := range d.voters {
		if !v.report.GetCalm() {
			return
		}
	}
	d.resting, d.due = true, now+restHeartbeats*max(d.heartbeat, heartbeatLeast)
}
