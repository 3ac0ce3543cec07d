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
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/holdfastdb/holdfast/services/codec"
)

// target is one address of a member.
type target struct {
	url    string
	dial   string // gRPC dial target
	secure bool
}

// parseTargets parses peer URLs of the form http://host:port or https://host:port.
func parseTargets(urls []string) ([]target, error) {
	if len(urls) == 0 {
		return nil, errors.New("a member without a peer URL")
	}
	targets := make([]target, 0, len(urls))
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil {
			return nil, fmt.Errorf("peer URL %q: %w", raw, err)
		}
		if u.Scheme != "http" && u.Scheme != "https" {
			return nil, fmt.Errorf("peer URL %q: the scheme must be http or https", raw)
		}
		if _, _, err := net.SplitHostPort(u.Host); err != nil {
			return nil, fmt.Errorf("peer URL %q: %w", raw, err)
		}
		targets = append(targets, target{url: raw, dial: "passthrough:///" + u.Host, secure: u.Scheme == "https"})
	}
	return targets, nil
}

// receiveWindow is the flow-control window for data from the peer, which sends only
// acknowledgements and replies. A fixed window disables gRPC's bandwidth estimation pings.
const receiveWindow = 1 << 20

// A connection that has received nothing for keepaliveTime is pinged, and closed if there is no
// reply within keepaliveTimeout. Otherwise TCP's retransmission backoff would delay votes until
// long after the network recovers.
const keepaliveTime, keepaliveTimeout = 10 * time.Second, 5 * time.Second

// dialer returns a TCP dial option that records in refused whether the connection was refused,
// meaning that nothing listens at the address.
func dialer(refused *atomic.Bool) grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		refused.Store(errors.Is(err, syscall.ECONNREFUSED))
		return conn, err
	})
}

func (c *Config) dialOptions(to target) ([]grpc.DialOption, error) {
	creds := c.Credentials
	switch {
	case !to.secure:
		creds = insecure.NewCredentials()
	case creds == nil:
		return nil, fmt.Errorf("peer URL %s needs TLS, which is not configured", to.url)
	}
	retry := backoff.Config{BaseDelay: backoffLeast, Multiplier: 2, Jitter: 0.2, MaxDelay: backoffMost}
	return append([]grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithStaticStreamWindowSize(receiveWindow),
		grpc.WithStaticConnWindowSize(receiveWindow),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: 2 * time.Second}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.WithDisableServiceConfig(),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec.New(nil))),
	}, c.DialOptions...), nil
}
