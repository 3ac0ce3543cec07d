package logging

import (
	"cmp"
	"maps"
	"sync"
	"time"
)

// Limiter limits a repeated message for each key, such as its cause or its peer. A message without a
// key needs only rate.Sometimes. A Limiter is safe for concurrent use.
type Limiter struct {
	// Interval is the minimum time between two messages with the same key.
	Interval time.Duration
	// At most Keys different keys (0: 256) are logged within Window (0: Interval). This also bounds the
	// memory, because clients can often choose the key.
	Keys   int
	Window time.Duration

	mu       sync.Mutex
	loggedAt map[string]time.Time
}

// Allow reports whether a message with the key may be logged now, and if so records that it is.
func (l *Limiter) Allow(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, keys := time.Now(), cmp.Or(l.Keys, 256)
	at, known := l.loggedAt[key]
	switch {
	case known && now.Sub(at) < l.Interval:
		return false
	case !known && len(l.loggedAt) >= keys:
		maps.DeleteFunc(l.loggedAt, func(_ string, at time.Time) bool { return now.Sub(at) >= cmp.Or(l.Window, l.Interval) })
		if len(l.loggedAt) >= keys {
			return false
		}
	case l.loggedAt == nil:
		l.loggedAt = map[string]time.Time{}
	}
	l.loggedAt[key] = now
	return true
}
