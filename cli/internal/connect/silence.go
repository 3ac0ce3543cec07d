package connect

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
)

// silenceMax is the default of --dial-timeout: how long an endpoint has to accept a connection, and then to send its
// first byte. It is short, which leaves a command time to try the next endpoint. It does not cover the handshakes,
// which take several round trips.
const silenceMax = 2 * time.Second

// dialResponsive returns a connection that closes itself if the endpoint stays silent, as a paused process does.
func (d *Dialer) dialResponsive(ctx context.Context, from *host.Host, socket config.Socket) (net.Conn, error) {
	limit := cmp.Or(d.timeouts.dial, silenceMax)
	conn, err := from.DialWithin(ctx, limit, socket.Network, socket.Address)
	if err != nil {
		return nil, err
	}
	return responsiveConn{conn, time.AfterFunc(limit, func() { _ = conn.Close() }), &d.received}, nil
}

type responsiveConn struct {
	net.Conn
	silence  *time.Timer
	received *atomic.Int64
}

func (c responsiveConn) Read(buffer []byte) (int, error) {
	defer c.silence.Stop()
	n, err := c.Conn.Read(buffer)
	c.received.Add(int64(n))
	return n, err
}

// Received returns the number of bytes that have arrived from all endpoints. It grows while a large message is
// on its way over a slow link.
func (c *Client) Received() int64 { return c.dialer.received.Load() }
