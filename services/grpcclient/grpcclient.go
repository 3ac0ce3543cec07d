// Package grpcclient creates the gRPC client connections between services.
//
// A connection reconnects to a restarted peer within about a second and resolves host names on
// every attempt. It detects a dead peer within about 13 seconds, even while idle; this requires a
// server with grpcserver.Config.Internal set. Connections are not encrypted. The caller must close
// them.
package grpcclient

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/holdfastdb/holdfast/services/buffers"
	"github.com/holdfastdb/holdfast/services/codec"
)

// Config configures a connection. The zero value is valid.
type Config struct {
	// RecvBytesMax is the maximum size of a received message. 0 means protobuf's limit of 2 GiB.
	RecvBytesMax int
	// RoundRobin spreads calls over all endpoints. Otherwise calls go to the first reachable one.
	RoundRobin bool
	// Payloads is the pool for the payloads of received codec.Carrier messages. If nil, they are
	// not pooled.
	Payloads *buffers.Pool
	// Options are additional dial options, such as interceptors.
	Options []grpc.DialOption
}

// Keepalive and reconnection timing. grpc-go does not allow a ping interval below 10 seconds.
const (
	pingEvery      = 10 * time.Second
	pingTimeout    = 3 * time.Second
	backoffFirst   = 100 * time.Millisecond
	backoffMax     = time.Second
	backoffFactor  = 1.6
	backoffJitter  = 0.2
	connectTimeout = 2 * time.Second
)

// Flow-control windows, matching those of an internal grpcserver. They are large because one stream
// carries the traffic of many clients.
const (
	streamWindow = 4 << 20
	connWindow   = 16 << 20
)

// Dial returns a connection to a service with one or more "host:port" endpoints. It connects in the
// background and reconnects indefinitely. While it is disconnected, calls fail with Unavailable
// unless they use WaitForReady. Dial returns an error only for invalid arguments.
func Dial(config Config, endpoints ...string) (*grpc.ClientConn, error) {
	opts := append(options(config), config.Options...)
	switch len(endpoints) {
	case 0:
		return nil, errors.New("grpcclient: no endpoint to connect to")
	case 1:
		return dial("passthrough:///"+endpoints[0], opts)
	}
	var state resolver.State
	for _, endpoint := range endpoints {
		state.Endpoints = append(state.Endpoints,
			resolver.Endpoint{Addresses: []resolver.Address{{Addr: endpoint}}})
	}
	static := manual.NewBuilderWithScheme("static")
	static.InitialState(state)
	return dial("static:///"+endpoints[0], append(opts, grpc.WithResolvers(static)))
}

func dial(target string, opts []grpc.DialOption) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient(target, opts...)
	if err != nil {
		return nil, fmt.Errorf("grpcclient: %s: %w", target, err)
	}
	return conn, nil
}

func options(c Config) []grpc.DialOption {
	recv := cmp.Or(c.RecvBytesMax, math.MaxInt32)
	policy := "pick_first"
	if c.RoundRobin {
		policy = "round_robin"
	}
	return []grpc.DialOption{
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: pingEvery, Timeout: pingTimeout, PermitWithoutStream: true,
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: backoffFirst, Multiplier: backoffFactor, Jitter: backoffJitter, MaxDelay: backoffMax,
			},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(recv), grpc.MaxCallSendMsgSize(math.MaxInt32), grpc.ForceCodecV2(codec.New(c.Payloads))),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"` + policy + `":{}}]}`),
		grpc.WithIdleTimeout(0),
		grpc.WithNoProxy(), // HTTPS_PROXY must not apply to traffic within the cluster
		grpc.WithDisableServiceConfig(),
	}
}
