package transport

import (
	"sync"
	"time"
)

const (
	// The minimum interval between identical log messages, and the number of messages tracked.
	quietFor     = time.Minute
	quietKeysMax = 256
)

// quiet limits repeated log messages to one per minute for each text. It tracks a bounded number of
// texts, because untrusted clients can choose them.
type quiet struct {
	mu   sync.Mutex
	said map[string]time.Time
}

// may reports whether text may be logged now.
func (q *quiet) may(text string, now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if at, ok := q.said[text]; ok && now.Sub(at) < quietFor {
		return false
	}
	if len(q.said) >= quietKeysMax {
		for key, at := range q.said {
			if now.Sub(at) >= quietFor {
				delete(q.said, key)
			}
		}
		if len(q.said) >= quietKeysMax {
			return false
		}
	}
	if q.said == nil {
		q.said = map[string]time.Time{}
	}
	q.said[text] = now
	return true
}
