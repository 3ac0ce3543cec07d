// Package bus broadcasts messages between services: applied changes, lease events and the lease-service
// membership. The bus is a fast path, never the source of truth. Messages can be lost, so a subscriber must
// be able to detect a loss and fetch the missing data elsewhere.
//
// The Bus interface has two implementations: NewNATS connects separate processes and is the only
// user of nats.go, and Memory connects the components of one process. Both pass the conformance
// suite in package bustest.
//
// # Guarantees
//
//   - Publish never blocks. Messages wait in a bounded queue. If the queue is full or the
//     connection is down, the message is dropped and counted, and Publish returns an error.
//   - Messages that one Bus publishes on one subject reach each subscriber in order and at most
//     once. There is no ordering between publishers. A publisher's own subscriptions also receive
//     its messages.
//   - Each subscription has its own bounded queue and goroutine. A slow handler loses messages but
//     does not delay other subscriptions.
//   - Loss on the subscriber's side is reported to onGap with its cause. The call can come late,
//     after messages that follow the gap, and a message lost before it reaches the subscriber is
//     not reported. Treat onGap as a prompt to check for missing data; only revisions or sequence numbers in
//     the messages can prove that nothing is missing.
//   - Messages are not replayed after an interruption, except those of PublishAtLeastOnce.
//
// # Caller's responsibilities
//
// Payloads, values and headers are shared, both those passed for publishing and those of a received
// Message, and must not be modified. A handler may be slow, but Unsubscribe and Close block until
// it returns. onGap must return quickly.
package bus

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Cause is the reason why messages may have been missed. It is also used as a metric label value.
type Cause string

// Causes passed to onGap.
const (
	// SlowConsumer means that the subscription's queue was full and messages were dropped.
	SlowConsumer Cause = "slow_consumer"
	// Disconnect means that the connection was lost, or that the server has refused the subscription.
	// No messages arrive until it is restored.
	Disconnect Cause = "disconnect"
	// Reconnect means that the connection was restored. Messages published in the meantime were
	// lost.
	Reconnect Cause = "reconnect"
)

// Errors returned by Publish and Subscribe. When Publish fails, the message is dropped and counted.
var (
	ErrFull         = errors.New("bus: the queue is full")
	ErrDisconnected = errors.New("bus: not connected")
	ErrTooLarge     = errors.New("bus: the message exceeds the maximum payload size")
	ErrClosed       = errors.New("bus: closed")
	ErrSubject      = errors.New("bus: the subject must be dot-separated tokens without * or >")
)

// PayloadBytesMax is the maximum payload size on any bus: nats-server's default limit of 1 MiB
// minus space for a header.
const PayloadBytesMax = 1<<20 - 4<<10

// Header is the metadata of a message, such as a trace context. It serves as a carrier for package
// telemetry. Keys are case-sensitive.
type Header map[string][]string

// Get returns the first value of key, or "" if there is none.
func (h Header) Get(key string) string {
	if values := h[key]; len(values) > 0 {
		return values[0]
	}
	return ""
}

// Set replaces the values of the key; h must not be nil.
func (h Header) Set(key, value string) { h[key] = []string{value} }

// Keys returns all keys in unspecified order.
func (h Header) Keys() []string { return slices.AppendSeq(make([]string, 0, len(h)), maps.Keys(h)) }

// Value is a payload in decoded form: a protobuf message.
type Value interface {
	SizeVT() int
	MarshalVT() ([]byte, error)
}

// Message is a message as delivered to a handler.
type Message struct {
	Subject string
	Header  Header // nil if there is none
	Payload []byte
	// Value is set instead of Payload if the message was published with PublishValue and did not
	// leave the process. Use Decode to handle both forms.
	Value Value
}

// Decode returns the content of m: the publisher's own value if m.Value is set, and otherwise the
// decoded payload. It returns an error if the value has another type or the payload is malformed.
func Decode[M any, P interface {
	*M
	Value
	UnmarshalVT(payload []byte) error
}](m Message) (P, error) {
	if m.Value != nil {
		value, ok := m.Value.(P)
		if !ok {
			return nil, fmt.Errorf("bus: a value of the unexpected type %T was published on %s", m.Value, m.Subject)
		}
		return value, nil
	}
	value := P(new(M))
	return value, value.UnmarshalVT(m.Payload)
}

// Bus is a connection to the message bus. It is safe for concurrent use.
type Bus interface {
	// Publish queues a message without blocking. The header may be nil. It returns ErrFull,
	// ErrDisconnected, ErrTooLarge, ErrClosed or ErrSubject if the message is dropped.
	Publish(subject string, header Header, payload []byte) error
	// PublishValue is like Publish, but encodes the value only if it leaves the process.
	PublishValue(subject string, header Header, value Value) error
	// Subscribe calls handler for each message on exactly that subject (there are no wildcards),
	// and onGap when messages may have been missed. The two never run concurrently for one
	// subscription. Subscribe also works while disconnected; delivery starts some time after the
	// connection is established. It returns ErrSubject or ErrClosed on failure.
	Subscribe(subject string, handler func(Message), onGap func(Cause)) (Subscription, error)
	// Connected reports whether the connection is up.
	Connected() bool
	// PayloadBytesMax returns the current maximum payload size. It is less than the constant
	// PayloadBytesMax if the server has a lower limit.
	PayloadBytesMax() int
	// Dropped returns the number of messages dropped by Publish or by its send queue.
	Dropped() uint64
	// Close ends all subscriptions, briefly tries to send queued messages, and disconnects. It
	// waits up to a second for the queue to drain and up to another for the server to confirm.
	Close() error
}

// Subscription is the registration of one handler on one subject.
type Subscription interface {
	// Unsubscribe ends the subscription. Neither handler nor onGap runs after it returns. It must
	// not be called from either of them.
	Unsubscribe() error
}

// Limits sets the queue sizes; zero fields take their defaults. Messages that a queue's consumer
// has already taken no longer count, so memory use can reach twice a limit.
type Limits struct {
	// PublishMessagesMax and PublishBytesMax limit the send queue. The defaults are 8192 and 32
	// MiB.
	PublishMessagesMax int
	PublishBytesMax    int
	// PendingMessagesMax and PendingBytesMax limit the queue of each subscription. The defaults are
	// 16384 and 64 MiB.
	PendingMessagesMax int
	PendingBytesMax    int
}

func (l Limits) orDefault() Limits {
	l.PublishMessagesMax = cmp.Or(l.PublishMessagesMax, 8192)
	l.PublishBytesMax = cmp.Or(l.PublishBytesMax, 32<<20)
	l.PendingMessagesMax = cmp.Or(l.PendingMessagesMax, 16384)
	l.PendingBytesMax = cmp.Or(l.PendingBytesMax, 64<<20)
	return l
}

// Scaled returns the limits with scale applied to each number of bytes.
func (l Limits) Scaled(scale func(bytes int) int) Limits {
	l = l.orDefault()
	l.PublishBytesMax, l.PendingBytesMax = scale(l.PublishBytesMax), scale(l.PendingBytesMax)
	return l
}

// validSubject reports whether both implementations treat subject as a literal subject.
func validSubject(subject string) bool {
	if strings.ContainsAny(subject, " \t\r\n*>") {
		return false
	}
	for word := range strings.SplitSeq(subject, ".") {
		if word == "" {
			return false
		}
	}
	return true
}

// bytes returns the encoded size of the message's content.
func (m *Message) bytes() int {
	if m.Value != nil {
		return m.Value.SizeVT()
	}
	return len(m.Payload)
}

// size returns how much a message counts against a byte limit: its payload plus a fixed overhead.
func size(payload int) int { return payload + 64 }
