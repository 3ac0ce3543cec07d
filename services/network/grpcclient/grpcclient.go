// Package grpcclient creates the gRPC client connections between services.
//
// A connection reconnects to a restarted peer within about a second and resolves host names on
// every attempt. It detects a dead peer within 10 s plus 3 timing.T, even while idle; this requires a
// server with grpcserver.Config.Internal set. The scheme of each endpoint decides whether it uses
// TLS. The caller must close the connections.
package grpcclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/network/codec"
)

// Config configures a connection. The zero value is valid.
type Config struct {
	// RecvBytesMax is the maximum size of a received message. 0 means protobuf's limit of 2 GiB.
	RecvBytesMax int
	// RoundRobin spreads calls over all endpoints. Otherwise calls go to the first reachable one.
	RoundRobin bool
	// Payloads is the pool for the payloads of received codec.Carrier messages. If nil, they are
	// not pooled.
	Payloads *codec.Pool
	// TLS wraps the connection to an https or unixs endpoint. The result must verify serverName and
	// offer the protocol h2. If TLS is nil, such endpoints are an error.
	TLS func(conn net.Conn, serverName string) *tls.Conn
	// Timing sets the timeouts of connecting and of pings.
	Timing timing.Model
	// Host is the machine to dial from. If nil, it is the caller's, which a simulation cannot determine for a timer's goroutine.
	Host *host.Host
	// Options are additional dial options, such as interceptors.
	Options []grpc.DialOption
}

// Keepalive and reconnection timing. grpc-go does not allow a ping interval below 10 seconds.
const (
	pingEvery     = 10 * time.Second
	pingTimeout   = 3 * timing.T
	backoffFirst  = 100 * time.Millisecond
	backoffMax    = time.Second
	backoffFactor = 1.6
	backoffJitter = 0.2
)

// An attempt to connect is abandoned after dialTimeout if the peer's kernel does not respond, so that the next one
// finds a repaired network soon. The TLS and HTTP/2 handshakes need CPU time in both processes. If their limit were as
// short, overloaded services would repeat them forever. attemptTimeout includes dialTimeout.
const dialTimeout, attemptTimeout = 2 * timing.T, 10 * timing.T

// Flow-control windows, matching those of an internal grpcserver. They are large because one stream
// carries the traffic of many clients.
const (
	streamWindow = 4 << 20
	connWindow   = 16 << 20
)

// Dial returns a connection to a service with one or more endpoints, each a URL or host:port. It
// connects in the background and reconnects indefinitely. While it is disconnected, calls fail with
// Unavailable unless they use WaitForReady. Dial returns an error only for invalid arguments.
func Dial(config Config, endpoints ...string) (*grpc.ClientConn, error) {
	if len(endpoints) == 0 {
		return nil, errors.New("grpcclient: no endpoint to connect to")
	}
	var state resolver.State
	for _, endpoint := range endpoints {
		address, err := config.resolve(endpoint)
		if err != nil {
			return nil, err
		}
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{address}})
	}
	static := manual.NewBuilderWithScheme("static")
	static.InitialState(state)
	target := "static:///" + url.PathEscape(state.Endpoints[0].Addresses[0].ServerName)
	conn, err := grpc.NewClient(target, slices.Concat(options(config), config.Options, []grpc.DialOption{grpc.WithResolvers(static)})...)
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
		c.dialer(),
		grpc.WithTransportCredentials(newCredentials(c)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: pingEvery, Timeout: c.Timing.Of(pingTimeout), PermitWithoutStream: true,
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: backoffFirst, Multiplier: backoffFactor, Jitter: backoffJitter, MaxDelay: backoffMax,
			},
			MinConnectTimeout: c.Timing.Of(attemptTimeout),
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(recv), grpc.MaxCallSendMsgSize(math.MaxInt32), grpc.ForceCodecV2(codec.New(c.Payloads))),
		grpc.WithChainStreamInterceptor(neverReopen),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"` + policy + `":{}}]}`),
		grpc.WithIdleTimeout(0),
		grpc.WithNoProxy(), // HTTPS_PROXY must not apply to traffic within the cluster
		grpc.WithDisableServiceConfig(),
	}
}

// neverReopen makes a stream end with its connection once the caller has sent a message. If the connection breaks before
// the stream's header is written, gRPC otherwise fails Send with io.EOF, and yet lets Recv reopen the stream on
// a new connection. A caller that has stopped sending would keep receiving, and never notice.
func neverReopen(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if desc.ClientStreams {
		options = append(slices.Clip(options), grpc.MaxRetryRPCBufferSize(0))
	}
	return open(ctx, desc, conn, method, options...)
}
