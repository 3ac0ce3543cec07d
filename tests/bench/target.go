package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
)

// target is the load's view of a system: connections spread evenly over its endpoints.
type target struct {
	endpoints []string
	conns     []*grpc.ClientConn
	// nameless are the dial options of a client that passes TLS but has no user.
	nameless []grpc.DialOption
	// pauses is true if the system stops responding while it defragments, as etcd does. On other
	// systems, a timeout is a failure.
	pauses bool
}

const connectTimeout = 20 * time.Second

// responseBytesMax allows large range responses, as etcd's client does.
const responseBytesMax = 1 << 30

// reconnectEvery is the reconnect interval. It is short so that a connection recovers as soon as a
// killed process has restarted.
const reconnectEvery = 50 * time.Millisecond

// dial returns a connection that is established lazily. The options override the defaults.
func dial(endpoint string, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+endpoint, append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDisableServiceConfig(), grpc.WithDisableRetry(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectEvery, Multiplier: 1, MaxDelay: reconnectEvery},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax)),
	}, more...)...)
}

// connect waits until all connections are established, so that no run includes their setup.
func connect(ctx context.Context, endpoints []string, connections int, more ...grpc.DialOption) (*target, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	t := &target{endpoints: endpoints}
	for i := range connections {
		conn, err := dial(endpoints[i%len(endpoints)], more...)
		if err != nil {
			return nil, errors.Join(err, t.close())
		}
		t.conns = append(t.conns, conn)
		conn.Connect()
	}
	for _, conn := range t.conns {
		for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
			if !conn.WaitForStateChange(ctx, state) {
				return nil, errors.Join(fmt.Errorf("connect %s: %w", conn.Target(), ctx.Err()), t.close())
			}
		}
	}
	return t, nil
}

// conn returns the given client's connection.
func (t *target) conn(client int) *grpc.ClientConn { return t.conns[client%len(t.conns)] }

// endpoint returns the index of the given client's endpoint.
func (t *target) endpoint(client int) int { return client % len(t.conns) % len(t.endpoints) }

func (t *target) close() error {
	var errs []error
	for _, conn := range t.conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}
