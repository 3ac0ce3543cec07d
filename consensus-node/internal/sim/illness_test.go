package sim

import (
	"errors"
	"math"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
)

// illness makes a machine slow without breaking it. The zero value is a healthy machine.
type illness struct {
	// sync is added to one sync of the log in every oneIn.
	sync  time.Duration
	oneIn int
	// blocked keeps it from applying entries, as a database does that cannot commit.
	blocked bool
	// lowSpace makes it report that its disk is low on space, as the program's storage checker does.
	lowSpace bool
	// The process runs only for a part of each period.
	runs, period time.Duration
	// loss is the share of its packets that TCP has to retransmit, and distance is added to all of them.
	loss     float64
	distance time.Duration
}

// slowWrite is a log write that is in progress. It takes effect at its end, in one step.
type slowWrite struct {
	began, ends uint64
	// ending makes the next reading of the clock return began, so that the node measures the whole write.
	ending bool
}

const (
	tickTime          = 100 * time.Millisecond
	retransmitTimeout = 200 * time.Millisecond
)

// moments converts a duration, rounding up.
func (w *world) moments(d time.Duration) uint64 {
	return uint64((d + w.faults.Moment - 1) / w.faults.Moment)
}

// raftClock is the clock by which the node measures latencies.
func (m *machine) raftClock() time.Duration {
	now := m.w.now
	if m.write.ending {
		now, m.write = m.write.began, slowWrite{}
	}
	return m.clockOffset() + time.Duration(now)*m.w.faults.Moment
}

func (m *machine) clockOffset() time.Duration { return time.Duration(m.id) * time.Hour }

// reportDue returns when the process sends its next latency reports.
func (m *machine) reportDue() uint64 {
	if due, ok := m.stepper.ReportDue(); ok && m.w.faults.Reports {
		return m.w.moments(max(0, due-m.clockOffset()))
	}
	return math.MaxUint64
}

// nextTimed returns when a report is due or a slow write ends.
func (m *machine) nextTimed() uint64 {
	if m.write.ends > m.w.now {
		return min(m.write.ends, m.reportDue())
	}
	return m.reportDue()
}

// appendSlowly starts a log write, or completes it when its time has passed.
func (m *machine) appendSlowly() (bool, error) {
	w := m.w
	if m.write.ends == 0 {
		if !m.hangs() && (m.ill.sync == 0 || !m.stepper.NeedsSync() || w.rng.IntN(m.ill.oneIn) > 0) {
			return true, m.stepper.Append()
		}
		m.write = slowWrite{began: w.now, ends: w.now + max(1, w.moments(m.ill.sync))}
		m.stepper.BeginAppend()
	}
	if w.now < m.write.ends || m.hangs() {
		return false, nil
	}
	m.write.ending = true
	defer func() { m.write = slowWrite{} }()
	return true, m.stepper.Append()
}

var errLowSpace = errors.New("the disk is low on space")

// checkStorage reports to Raft whether the disk is low on space.
func (m *machine) checkStorage() {
	switch {
	case m.ill.lowSpace:
		m.raft.SetCondition(raftnode.Condition{Fault: errLowSpace, LowSpace: true, HeadroomBytes: 1 << 20})
	case errors.Is(m.raft.Fault(), errLowSpace):
		m.raft.SetCondition(raftnode.Condition{})
	}
}

// starve pauses the process for the rest of the period if it has had its share.
func (m *machine) starve() {
	if into := (m.raftClock() + time.Duration(m.id)*m.ill.period/3) % max(1, m.ill.period); into > m.ill.runs {
		m.pausedUntil = max(m.pausedUntil, m.w.now+m.w.moments(m.ill.period-into))
	}
}

// linkDelay returns what the illnesses of two machines add to a packet between them.
func (w *world) linkDelay(from, to uint64) uint64 {
	if to > w.nextID { // it has no machine yet
		return 0
	}
	a, b := w.member(from).ill, w.member(to).ill
	delay, loss := max(a.distance, b.distance), max(a.loss, b.loss)
	// On a busy link, the next packets reveal a loss before the timeout. A lost retransmission has to wait for it.
	idle := time.Duration(w.now-min(w.now, w.net.last[[2]uint64{from, to}])) * w.faults.Moment
	for wait := min(2*idle, retransmitTimeout); loss > 0 && w.rng.Float64() < loss; wait = retransmitTimeout {
		delay += wait
	}
	return w.moments(delay)
}

// fallIll gives one machine a random illness and cures the others.
func (w *world) fallIll() {
	for _, m := range w.members {
		m.ill = illness{}
	}
	w.anyMember().ill = oneOf(w.rng, illness{sync: 3 * tickTime, oneIn: 1}, illness{runs: tickTime, period: 4 * tickTime}, illness{loss: 0.3})
}
