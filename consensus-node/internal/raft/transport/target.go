package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
)

// target is one address of a member.
type target struct {
	url      string
	endpoint string // a config.DialAddress
	socket   config.Socket
}

// parseTargets parses peer URLs.
func parseTargets(urls []string) ([]target, error) {
	if len(urls) == 0 {
		return nil, errors.New("the member has no peer URL")
	}
	targets := make([]target, 0, len(urls))
	for _, raw := range urls {
		if u, err := url.Parse(raw); err != nil || u.Host+u.Path == "" || u.Scheme == "" {
			return nil, fmt.Errorf("peer URL %q is malformed: use scheme://host:port", raw)
		}
		endpoint := config.DialAddress(raw)
		socket, err := config.ParseSocket(endpoint)
		if err != nil {
			return nil, fmt.Errorf("peer URL %q: %w", raw, err)
		}
		targets = append(targets, target{url: raw, endpoint: endpoint, socket: socket})
	}
	return targets, nil
}

// receiveWindow is the flow-control window for data from the peer, which sends only
// acknowledgements and replies. A fixed window disables gRPC's bandwidth estimation pings.
const receiveWindow = 1 << 20

// replyBytesMax limits one reply from the peer.
const replyBytesMax = 4 << 20

// A connection that has received nothing for keepaliveTime is pinged, and closed if there is no
// reply within keepaliveTimeout. Otherwise TCP's retransmission backoff would delay votes until
// long after the network recovers.
const keepaliveTime, keepaliveTimeout = 10 * time.Second, 5 * timing.T

// dialer returns a dial option for to that records in refused whether the connection was refused,
// meaning that nothing listens at the address.
func (c *Config) dialer(to target, refused *atomic.Bool) grpc.DialOption {
	from := host.Current()
	return grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := from.DialWithin(ctx, c.Timing.Of(dialTimeout), to.socket.Network, to.socket.Address)
		refused.Store(errors.Is(err, syscall.ECONNREFUSED))
		return conn, err
	})
}

// dialBulk is dial for entries and snapshots. On a thin link a ping waits behind megabytes of them, so the
// caller must find out over another connection whether the member is alive.
func (c *Config) dialBulk(to target) (*grpc.ClientConn, error) {
	return c.dial(to, grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: installTimeout}))
}

// dial returns a client connection that connects on first use.
func (c *Config) dial(to target, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	retry := backoff.Config{BaseDelay: backoffLeast, Multiplier: 2, Jitter: 0.2, MaxDelay: backoffMost}
	return c.Network.Dial(grpcclient.Config{RecvBytesMax: replyBytesMax, Timing: c.Timing, Options: append([]grpc.DialOption{
		grpc.WithStaticStreamWindowSize(receiveWindow),
		grpc.WithStaticConnWindowSize(receiveWindow),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: c.Timing.Of(handshakeTimeout)}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: c.Timing.Of(keepaliveTimeout)}),
	}, more...)}, to.endpoint)
}
