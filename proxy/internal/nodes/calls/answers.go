package calls

import (
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// answerResolution limits how often the time of a member's last response is stored.
const answerResolution = 50 * time.Millisecond

// answers maps endpoints to their lastAnswer, which distinguishes a member that works on a long read from one that
// hangs. It is kept by class, because a member that is cut off from the leader still answers serializable reads.
type answers [routing.Member + 1]sync.Map

type lastAnswer struct {
	at       time.Time
	revision int64
}

func (a *answers) last(endpoint string, class routing.Class) lastAnswer {
	value, _ := a[class].Load(endpoint)
	last, _ := value.(lastAnswer)
	return last
}

// record notes a successful read. Most calls only read the map.
func (a *answers) record(endpoint string, class routing.Class, revision int64) {
	if now := time.Now(); now.Sub(a.last(endpoint, class).at) >= answerResolution {
		a[class].Store(endpoint, lastAnswer{at: now, revision: revision})
	}
}

// since reports whether a member has answered a read with the requirements of the call after a time.
func (a *answers) since(endpoint string, call *Call, at time.Time) bool {
	last := a.last(endpoint, call.Class)
	return last.at.After(at) && last.revision >= call.MinRevision
}
