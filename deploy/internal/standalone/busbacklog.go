package standalone

import (
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const (
	// backlogBytes is the usual limit of the messages that wait for subscribers, for one and for all.
	backlogBytes = 64 << 20
	// backlogWriteTimeout is how long the server waits for a subscriber to take what is queued for it.
	// The server can also keep the messages of a disconnected subscriber for that long.
	backlogWriteTimeout = 2 * time.Second
	// backlogAgeMax is how long a measurement is used while the backlog cannot have reached its limit.
	backlogAgeMax = 500 * time.Millisecond
	// Above the limit, subscribers get backlogPauses pauses to read on before they are disconnected.
	backlogPause  = 10 * time.Millisecond
	backlogPauses = 10
)

// busBacklog limits the messages that wait in the embedded server for all subscribers together. The
// server itself limits only each connection, and has a copy of a message for each. Only this process
// publishes, so busBacklog checks the total before each of its writes to the server.
type busBacklog struct {
	server     *server.Server
	limitBytes int64
	logger     *slog.Logger
	warnings   logging.Limiter
	// heldBytes is the last measurement, including closingBytes.
	heldBytes atomic.Int64

	mu       sync.Mutex
	measured time.Time
	// boundBytes is the backlog if every connection got all that was written since the measurement.
	boundBytes int64
	// closingBytes is the backlog of the subscribers that were disconnected, the last one at closed.
	closingBytes int64
	closed       time.Time
}

// InProcessConn implements bus.InProcess.
func (b *busBacklog) InProcessConn() (net.Conn, error) {
	conn, err := b.server.InProcessConn()
	if err != nil {
		return nil, err
	}
	return publisherConn{conn, b}, nil
}

// publisherConn is a service's connection to the embedded server.
type publisherConn struct {
	net.Conn
	backlog *busBacklog
}

func (c publisherConn) Write(data []byte) (int, error) {
	c.backlog.admit(len(data))
	return c.Conn.Write(data)
}

// admit returns once the backlog is within its limit, and notes a write of the given size.
func (b *busBacklog) admit(bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.boundBytes > b.limitBytes || time.Since(b.measured) > backlogAgeMax {
		subscribers := b.measure()
		for pauses := 0; b.boundBytes > b.limitBytes && pauses < backlogPauses; pauses++ {
			time.Sleep(backlogPause)
			subscribers = b.measure()
		}
		if b.boundBytes > b.limitBytes {
			b.disconnectSlow(subscribers)
		}
	}
	b.boundBytes += int64(bytes) * int64(b.server.NumClients())
}

// measure sets boundBytes to the backlog of the external subscribers, and returns them.
func (b *busBacklog) measure() (subscribers []*server.ConnInfo) {
	b.measured = time.Now()
	b.boundBytes = 0
	if b.measured.Sub(b.closed) > backlogWriteTimeout {
		b.closingBytes = 0
	}
	list, err := b.server.Connz(&server.ConnzOptions{Limit: server.DEFAULT_MAX_CONNECTIONS})
	if err != nil { // only for invalid options
		return nil
	}
	held := b.closingBytes
	for _, conn := range list.Conns {
		held += int64(conn.Pending)
		if conn.Port != 0 { // a connection within the process has no port
			subscribers = append(subscribers, conn)
			b.boundBytes += int64(conn.Pending)
		}
	}
	b.heldBytes.Store(held)
	return subscribers
}

// disconnectSlow disconnects the subscribers that hold more than an equal share of the limit.
func (b *busBacklog) disconnectSlow(subscribers []*server.ConnInfo) {
	for _, conn := range subscribers {
		if int64(conn.Pending) <= b.limitBytes/int64(len(subscribers)) {
			continue
		}
		_ = b.server.DisconnectClientByID(conn.Cid) // fails only if it has gone
		b.closingBytes += int64(conn.Pending)
		b.closed = time.Now()
		if b.warnings.Allow("disconnected") {
			b.logger.Warn("disconnected a subscriber that reads too slowly",
				"address", conn.IP, "pending_bytes", conn.Pending, "limit_bytes", b.limitBytes)
		}
	}
}
