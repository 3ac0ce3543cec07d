package bus

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// resubscribeEvery is the pause before a subscription that the server has refused is made again.
	resubscribeEvery = 2 * time.Second
	// denialLasts is how long a refusal is reported. The server does not announce that it has granted a
	// permission, but everything that still needs one is refused again within this time.
	denialLasts = 2*resubscribeEvery + time.Second
)

// violation matches the server's error for a missing permission.
var violation = regexp.MustCompile(`(?i)(publish|subscription) to "([^"]+)"`)

// denials holds the permissions that the server has recently refused. The zero value is ready to use.
type denials struct {
	mu   sync.Mutex
	last map[string]time.Time // by permission, such as "publish on SUBJECT"
}

func (d *denials) add(permission string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last == nil {
		d.last = map[string]time.Time{}
	}
	d.last[strings.ToValidUTF8(permission, "?")] = time.Now()
}

// current returns the missing permissions, sorted.
func (d *denials) current() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.last, func(_ string, at time.Time) bool { return time.Since(at) > denialLasts })
	return slices.Sorted(maps.Keys(d.last))
}

// noteRefusal records a permission that err reports as missing, and retries the subscriptions that
// the server has refused or cancelled.
func (b *natsBus) noteRefusal(err error) {
	match := violation.FindStringSubmatch(err.Error())
	if match == nil || !errors.Is(err, nats.ErrPermissionViolation) {
		return
	}
	subject := match[2]
	if strings.EqualFold(match[1], "publish") {
		b.denials.add("publish on " + subject)
		return
	}
	b.denials.add("subscribe to " + subject)
	for _, s := range b.current() {
		if s.subject == subject {
			s.retryLater()
		}
	}
}

// retryLater drops a subscription that the server does not have, and makes it again after a pause.
func (s *natsSubscription) retryLater() {
	refused := s.sub.Swap(nil)
	if refused == nil {
		return
	}
	_ = refused.Unsubscribe() // fails only if the connection is closed
	s.gap(Disconnect)
	time.AfterFunc(resubscribeEvery, func() {
		s.bus.mu.Lock()
		defer s.bus.mu.Unlock()
		if s.bus.subscriptions[s] && s.bus.up.Load() { // otherwise the next connection attaches it
			s.attach(s.bus.conn.Load())
		}
	})
}
