package bus

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// confirmMessagesMax is the most messages that are sent before the server must confirm them.
	confirmMessagesMax = 4096
	// confirmWithin is generous, because the pings end the wait for a dead server much earlier.
	confirmWithin = time.Minute
)

// PublishAtLeastOnce is like b.Publish, but a connection to NATS keeps the message until a server has
// confirmed it. It sends the message again after a lost connection or a refusal, so subscribers may get
// it late or twice. The message is dropped and counted if the queue of such messages is full, or if
// the bus is closed first. These messages keep their order among themselves only.
func PublishAtLeastOnce(b Bus, subject string, header Header, payload []byte) error {
	remote, ok := b.(*natsBus)
	if !ok {
		return b.Publish(subject, header, payload)
	}
	m := Message{Subject: subject, Header: header, Payload: payload}
	err := remote.check(m)
	if err == nil {
		err = remote.unconfirmed.put(m)
	}
	if err != nil {
		remote.dropped.Add(1)
	}
	return err
}

// writeUnconfirmed drains the queue of PublishAtLeastOnce.
func (b *natsBus) writeUnconfirmed() {
	for {
		_, messages, ok := b.unconfirmed.take()
		if !ok {
			return
		}
		for count := confirmMessagesMax; len(messages) > 0; {
			count = min(count, len(messages))
			if b.up.Load() && b.sendAndConfirm(messages[:count]) {
				messages = messages[count:]
				count = confirmMessagesMax
				continue
			}
			if b.stopped.Load() {
				b.dropped.Add(uint64(len(messages)))
				break
			}
			count = 1 // until the server accepts one, so that retries do not flood it
			select {
			case <-time.After(reconnectEvery):
			case <-b.over:
			}
		}
	}
}

// sendAndConfirm reports whether the server has accepted the messages. A server answers in order, so
// that is the case if it answers a ping after them on the same connection, without an error before.
func (b *natsBus) sendAndConfirm(messages []Message) bool {
	conn := b.conn.Load()
	reconnects, lastError := conn.Stats().Reconnects, conn.LastError()
	var unsendable uint64
	for _, m := range messages {
		switch err := send(conn, m); {
		case errors.Is(err, nats.ErrMaxPayload), errors.Is(err, nats.ErrHeadersNotSupported):
			unsendable++ // it must not hold up the others for good
		case err != nil:
			return false
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), confirmWithin)
	defer cancel()
	if conn.FlushWithContext(ctx) != nil {
		return false
	}
	if !errors.Is(conn.LastError(), lastError) || conn.Stats().Reconnects != reconnects {
		return false
	}
	b.dropped.Add(unsendable)
	return true
}
