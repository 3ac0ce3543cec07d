package outlier

import (
	"slices"
	"time"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// samples holds the latest measurements of one kind.
type samples [8]time.Duration

func (s *samples) add(d time.Duration) {
	copy(s[1:], s[:])
	s[0] = d
}

// typical returns the third highest sample, which ignores single spikes but not a fault that comes and goes.
func typical(s samples) time.Duration {
	slices.Sort(s[:])
	return s[len(s)-3]
}

// recentFor is how long a finished operation counts as evidence.
const recentFor = 300 * time.Millisecond

// Timer measures operations that run one at a time, such as the syncs of a log. The zero value is ready to
// use.
type Timer struct {
	running     bool
	began       time.Duration
	took, ended samples
}

// Begin records that an operation counts as slow from the given time on, which may be in the future.
func (t *Timer) Begin(at time.Duration) { t.running, t.began = true, at }

// End records that the operation has finished.
func (t *Timer) End(now time.Duration) {
	t.running = false
	t.took.add(max(0, now-t.began))
	t.ended.add(now)
}

// Cancel ends the operation without recording it.
func (t *Timer) Cancel() { t.running = false }

// Waiting returns how long the operation in progress has taken so far, or 0 if there is none.
func (t *Timer) Waiting(now time.Duration) time.Duration {
	if !t.running {
		return 0
	}
	return max(0, now-t.began)
}

// Latency is how long an operation takes, as measured Age ago.
type Latency struct{ Took, Age time.Duration }

// Latency returns the current latency. An operation that hangs counts with the time that it has taken so far.
func (t *Timer) Latency(now time.Duration) Latency {
	recent := t.took
	for i, ended := range t.ended {
		if now-ended > 2*recentFor {
			recent[i] = 0
		}
	}
	took := max(t.took[0], typical(recent))
	if t.running {
		return Latency{Took: max(took, now-t.began)}
	}
	return Latency{Took: took, Age: now - t.ended[0]}
}

// distanceFor is the least time for which the fastest round trip is remembered.
const distanceFor = 30 * time.Second

// A link's jitter follows its spikes with these time constants. A pause counts no more than a retransmission.
const (
	jitterRiseRounds = 24
	jitterFallRounds = 64
	spikeMax         = 250 * time.Millisecond
)

// unanswered is the round trip of a report that has not been echoed.
const unanswered = -1

// link measures the round trips to one peer, from its Raft loop to this one.
type link struct {
	sent, trips samples
	// fastest holds the fastest round trips of the current and the previous period, or 0.
	fastest     [2]time.Duration
	periodBegan time.Duration
	// jitter is a moving average of how far the slowest recent round trip exceeds the fastest.
	jitter time.Duration
	// echoed is set once the peer has echoed a report, last at echoedAt.
	echoed   bool
	echoedAt time.Duration
	// lastEchoed is when the report of the last completed round trip was sent.
	lastEchoed time.Duration
	// owed holds the reports that have yet to be echoed, with their time of arrival in HeldNs.
	owed []*peerv1.LatencyEcho
}

// send records a report that is sent now, and returns its echoes.
func (l *link) send(now time.Duration) []*peerv1.LatencyEcho {
	if spike := min(slices.Max(l.trips[:])-l.distance(), spikeMax); spike > l.jitter {
		l.jitter += (spike - l.jitter) / jitterRiseRounds
	} else {
		l.jitter += (max(0, spike) - l.jitter) / jitterFallRounds
	}
	l.sent.add(now)
	l.trips.add(unanswered)
	echoes := l.owed
	l.owed = nil
	for _, echo := range echoes {
		echo.HeldNs = int64(now) - echo.GetHeldNs()
	}
	return echoes
}

// receive records a report, and returns the slowest of the round trips that it completes.
func (l *link) receive(now time.Duration, report *peerv1.LatencyReport) (slowest time.Duration) {
	l.owed = append(l.owed[max(0, len(l.owed)+1-len(l.sent)):], &peerv1.LatencyEcho{SentNs: report.GetSentNs(), HeldNs: int64(now)})
	for _, echo := range report.GetEchoes() {
		l.echoed, l.echoedAt = true, now
		i := slices.Index(l.sent[:], time.Duration(echo.GetSentNs()))
		if i < 0 || l.trips[i] != unanswered {
			continue
		}
		l.trips[i] = max(1, now-l.sent[i]-time.Duration(echo.GetHeldNs()))
		l.lastEchoed = l.sent[i]
		slowest = max(slowest, l.trips[i])
		switch {
		case l.fastest[0] == 0:
			l.fastest, l.periodBegan = [2]time.Duration{l.trips[i], l.trips[i]}, now
		case now-l.periodBegan > distanceFor:
			l.fastest, l.periodBegan = [2]time.Duration{l.trips[i], l.fastest[0]}, now
		default:
			l.fastest[0] = min(l.fastest[0], l.trips[i])
		}
	}
	return slowest
}

// answered reports whether both directions of the link have worked within the given time.
func (l *link) answered(now, within time.Duration) bool { return l.echoed && now-l.echoedAt <= within }

func (l *link) distance() time.Duration { return min(l.fastest[0], l.fastest[1]) }

// lateness returns how much longer a round trip takes than the distance to the peer explains,
// with a margin. The peer may hold an echo for one interval.
func (l *link) lateness(now, interval time.Duration) time.Duration {
	trips := l.trips
	for i, trip := range trips {
		if trip == unanswered {
			trips[i] = now - l.sent[i] - interval
		}
	}
	return max(0, typical(trips)-l.distance()*5/4)
}
