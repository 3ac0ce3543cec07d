package calls

import (
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
)

// lagsFor is how long a lagging member gets no reads that other members can answer.
const lagsFor = 10 * time.Second

// answeredResolution limits how often the time of a member's last answer is stored.
const answeredResolution = 50 * time.Millisecond

// lagTracker records when each member last answered, or timed out on, a read that any member can serve. It is
// safe for concurrent use.
type lagTracker struct {
	// timedOut maps endpoints to the time at which such a read last timed out there.
	timedOut sync.Map
	// answered maps endpoints to their lastAnswer, to within answeredResolution. It is kept by class, because a member that is cut off from
	// the leader still answers serializable reads.
	answered [routing.Serializable + 1]sync.Map
}

type lastAnswer struct {
	at       time.Time
	revision int64
}

// markLagging records that a read timed out at a member.
func (l *lagTracker) markLagging(endpoint string, now time.Time) { l.timedOut.Store(endpoint, now) }

// lagging reports whether a read timed out at a member within lagsFor.
func (l *lagTracker) lagging(endpoint string) bool {
	since, ok := l.timedOut.Load(endpoint)
	return ok && time.Since(since.(time.Time)) < lagsFor //nolint:forcetypeassert // the map holds nothing else
}

// markAnswered records a successful read. Most calls only read the map.
func (l *lagTracker) markAnswered(endpoint string, class routing.Class, revision int64) {
	if now := time.Now(); !l.answeredSince(endpoint, class, now.Add(-answeredResolution), 0) {
		l.answered[class].Store(endpoint, lastAnswer{at: now, revision: revision})
	}
}

// answeredSince reports whether a member has answered a read of the class after a time, at or beyond a revision.
func (l *lagTracker) answeredSince(endpoint string, class routing.Class, since time.Time, revision int64) bool {
	value, ok := l.answered[class].Load(endpoint)
	last, _ := value.(lastAnswer)
	return ok && last.at.After(since) && last.revision >= revision
}

// forgetUnlisted drops the endpoints that are no longer in the table.
func (l *lagTracker) forgetUnlisted(table *routing.Table) {
	deleteUnlisted(&l.timedOut, table)
	for class := range l.answered {
		deleteUnlisted(&l.answered[class], table)
	}
}
