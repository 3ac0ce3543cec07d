package outbox

import (
	"context"
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Publish passes the cursor's messages to send until ctx ends. It sends changes as they arrive, batched while
// there are no watches, and a heartbeat after each idle HeartbeatInterval. While publishes returns false, as
// on a follower when only the leader publishes, it sends nothing and skips ahead. The channel from publishes
// signals that its result may have changed; once it returns true, a heartbeat is sent immediately.
//
// A failed send drops the message. Subscribers detect the gap and fetch the missing changes.
func Publish(
	ctx context.Context, cursor *Cursor, interest *Interest,
	publishes func() (bool, <-chan struct{}), send func(*feedv1.Message),
) {
	timer := time.NewTimer(clock.Next(HeartbeatInterval))
	defer timer.Stop()
	spoke := false
	lingered := cursor.revision // changes up to this revision are sent without further delay
	for {
		publishing, turned := publishes()
		if !publishing {
			cursor.Skip()
			spoke = false
		} else if !spoke {
			send(cursor.Heartbeat())
			spoke = true
		}
		if changed := cursor.idle(); changed != nil {
			select {
			case <-changed:
			case <-turned:
			case <-timer.C:
				if spoke {
					send(cursor.Heartbeat())
				}
				timer.Reset(clock.Next(HeartbeatInterval))
			case <-ctx.Done():
				return
			}
			continue
		}
		if !spoke {
			continue
		}
		if cursor.revision >= lingered {
			interest.linger(ctx, cursor)
			lingered = cursor.ring.State().Head
		}
		if message, _ := cursor.Next(); message != nil {
			send(message)
			timer.Reset(clock.Next(HeartbeatInterval))
		}
	}
}

// Stream serves one direct subscriber until ctx ends or send fails. It sends a heartbeat first, then
// changes as they arrive, with heartbeats while idle.
func Stream(ctx context.Context, cursor *Cursor, send func(*feedv1.Message) error) error {
	if err := send(cursor.Heartbeat()); err != nil {
		return err
	}
	timer := time.NewTimer(clock.Next(HeartbeatInterval))
	defer timer.Stop()
	for {
		message, changed := cursor.Next()
		if message == nil {
			select {
			case <-changed:
				continue
			case <-timer.C:
				message = cursor.Heartbeat()
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if err := send(message); err != nil {
			return err
		}
		timer.Reset(clock.Next(HeartbeatInterval))
	}
}
