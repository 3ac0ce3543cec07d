package successor

// A voter's probation lasts probationLeast election timeouts. It doubles with each failure that follows another
// within forgetAfter, up to probationMax.
const (
	probationLeast = 3
	probationMax   = 384
	forgetAfter    = 1000
)

// Probation keeps leadership from following a preferred voter that comes and goes: the voter must first have been
// ready for some time. Times are in election timeouts. The zero value is a voter that has not been ready yet.
type Probation struct {
	ready    bool
	passed   bool    // at some time since the last failure
	since    float64 // when it became ready
	lasts    float64 // 0 before the first failure
	failedAt float64
}

// Observe records whether the voter is ready to lead.
func (p *Probation) Observe(now float64, ready bool) {
	p.passed = p.passed || p.Passed(now)
	if ready && !p.ready {
		p.since = now
	}
	p.ready = ready
}

// Fail records that the voter has failed. It restarts the probation, and lengthens one that the voter had passed.
func (p *Probation) Fail(now float64) {
	if p.passed || p.Passed(now) {
		if now-p.failedAt > forgetAfter {
			p.lasts = 0
		}
		p.lasts, p.failedAt = min(max(2*p.lasts, probationLeast), probationMax), now
	}
	p.ready, p.passed = false, false
}

// Passed reports whether the voter has been ready for long enough.
func (p *Probation) Passed(now float64) bool {
	return p.ready && now-p.since >= max(p.lasts, probationLeast)
}
