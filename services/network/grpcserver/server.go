package grpcserver

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/network/grpcserver/internal/h2split"
)

// Config configures a Server. Only Logger is required.
type Config struct {
	Logger *slog.Logger
	// HTTP handles the requests that are not gRPC. If nil, they get 404.
	HTTP http.Handler
	// HTTPConnContext, if not nil, is the http.Server.ConnContext of those requests.
	HTTPConnContext func(context.Context, net.Conn) context.Context
	// RecvBytesMax is the maximum size of a received message; larger ones fail with
	// ResourceExhausted. 0 means gRPC's default of 4 MiB.
	RecvBytesMax int
	// StreamsMax is the maximum number of concurrent streams per connection. 0 means no limit, as
	// in etcd.
	StreamsMax uint32
	// KeepaliveMinTime is the minimum interval between client pings. Clients that ping more often
	// are disconnected. 0 means etcd's default of 5s. As in etcd, it does not apply to clients that
	// use TLS, unless Internal is set.
	KeepaliveMinTime time.Duration
	// KeepaliveInterval is the idle time after which the server pings. 0 means etcd's default of
	// 2h, or 10s if Internal is set.
	KeepaliveInterval time.Duration
	// KeepaliveTimeout is how long to wait for a ping response. 0 means etcd's default of 20s.
	KeepaliveTimeout time.Duration
	// Internal marks a server for connections between services. Its clients may ping without an
	// open stream, and its messages use package codec.
	Internal bool
	// Payloads receives the payloads of sent codec.Carrier messages for reuse, if Internal is set.
	// If nil, they are left to the garbage collector.
	Payloads *codec.Pool
	// GraceMax is how long Stop waits for calls to finish before it closes connections. Watch
	// streams never finish. 0 means 1s.
	GraceMax time.Duration
	// ConnectionAgeMax is the age, with 10% jitter, at which a client is asked to reconnect. 0
	// means never. Existing calls and streams continue on the old connection for ConnectionGrace,
	// or until they end if that is 0. New calls use the new connection, which may reach another
	// server. A client that is more than a second behind when the last call ends loses the rest of its response.
	ConnectionAgeMax time.Duration
	ConnectionGrace  time.Duration
	// Unary and Stream are the interceptors, the first one outermost.
	Unary  []grpc.UnaryServerInterceptor
	Stream []grpc.StreamServerInterceptor
	// IgnoreHalfClose answers a unary call as soon as its request has arrived, as etcd does, even if the
	// client never ends its side of the stream. Such calls pass the stream interceptors instead of the
	// unary ones.
	IgnoreHalfClose bool
	// ClosesWithRequest, if set, reports whether the client of a call sends its half-close together with its
	// request. With IgnoreHalfClose, that saves the call a goroutine.
	ClosesWithRequest func(context.Context) bool
	// Workers is the number of goroutines kept for running calls, which avoids growing a new stack
	// for each call. An idle worker uses 2 KiB. When all are busy, a call gets its own goroutine. 0
	// keeps none, which suits servers with a few long-lived streams.
	Workers uint32
	// Options are additional gRPC server options, such as a codec.
	Options []grpc.ServerOption
}

// httpHeaderWithin limits the time for the header of an HTTP request, from its first bytes.
const httpHeaderWithin = 30 * time.Second

// Server serves gRPC and plain HTTP on the same listeners.
type Server struct {
	config Config
	grpc   *grpc.Server
	http   *http.Server // for HTTP/1
	shared *sharedHTTP
	health *health.Server
	muxes  []*mux
	served atomic.Bool
}

// New returns a Server that takes ownership of the listeners. It registers the standard gRPC health
// service, which reports NOT_SERVING until SetServing(true) is called.
func New(config Config, listeners ...net.Listener) *Server {
	if config.HTTP == nil {
		config.HTTP = http.NotFoundHandler()
	}
	if config.Internal {
		config.HTTP = refuseDowngraded(config.Logger, config.HTTP)
	}
	s := &Server{
		config: config, grpc: grpc.NewServer(options(config)...), health: health.NewServer(),
		http: newHTTPServer(config), shared: newSharedHTTP(config),
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.ConnState = trackIdle
	healthpb.RegisterHealthServer(s, s.health)
	s.SetServing(false)
	for _, l := range listeners {
		m := newMux(config.Logger, l)
		if !config.Internal {
			m.share = s.shared.share
		}
		s.muxes = append(s.muxes, m)
	}
	return s
}

// newHTTPServer returns a server for config.HTTP on which no protocol is enabled.
func newHTTPServer(config Config) *http.Server {
	server := &http.Server{
		Handler:             withTLSState(config.HTTP),
		ConnContext:         rememberTLS,
		Protocols:           new(http.Protocols),
		ReadHeaderTimeout:   httpHeaderWithin,
		MaxHeaderBytes:      h2split.HeaderBytesMax,
		MaxHeaderValueCount: h2split.HeaderFieldsMax,
		ErrorLog:            slog.NewLogLogger(config.Logger.Handler(), slog.LevelDebug),
		// Behind a load balancer, one client's priorities would hold up the other clients of the connection.
		DisableClientPriority: true,
	}
	if also := config.HTTPConnContext; also != nil {
		server.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return also(rememberTLS(ctx, c), c) }
	}
	return server
}

// etcd's default keepalive settings.
const (
	keepaliveMinTime  = 5 * time.Second
	keepaliveInterval = 2 * time.Hour
	keepaliveTimeout  = 20 * time.Second
)

// internalKeepaliveInterval is the ping interval between services, the same as in grpcclient. It
// releases the state of a vanished client within 30s. The ping timeout stays at etcd's default, so
// that a process that stalls for a few seconds, or runs on a loaded machine, is not disconnected.
const internalKeepaliveInterval = 10 * time.Second

// Flow-control windows, which limit the unread bytes per stream and per connection. They are static
// because gRPC's dynamic sizing sends a ping for each isolated message, which costs two more system
// calls on each side. Internal windows are larger because one stream carries the calls of many
// clients.
const (
	streamWindow         = 1 << 20
	connWindow           = 4 << 20
	internalStreamWindow = 4 << 20
	internalConnWindow   = 16 << 20
)

// readBufferBytes is the read buffer of a client's connection, which holds it even while idle. gRPC's
// default of 32 KiB is more than the rest of the connection. Larger frames bypass the buffer.
const readBufferBytes = 8 << 10

// options keeps gRPC's write buffer of 32 KiB. One of 256 KiB sends large responses with 15% less CPU time, but
// triples the heap when watch events go to thousands of connections.
func options(c Config) []grpc.ServerOption {
	stream, conn, interval := int32(streamWindow), int32(connWindow), keepaliveInterval
	if c.Internal {
		stream, conn, interval = internalStreamWindow, internalConnWindow, internalKeepaliveInterval
	}
	opts := []grpc.ServerOption{
		grpc.Creds(Credentials()),
		grpc.StaticStreamWindowSize(stream),
		grpc.StaticConnWindowSize(conn),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: cmp.Or(c.KeepaliveMinTime, keepaliveMinTime), PermitWithoutStream: c.Internal,
		}),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time: cmp.Or(c.KeepaliveInterval, interval), Timeout: cmp.Or(c.KeepaliveTimeout, keepaliveTimeout),
			MaxConnectionAge: c.ConnectionAgeMax, MaxConnectionAgeGrace: c.ConnectionGrace,
		}),
		grpc.MaxConcurrentStreams(cmp.Or(c.StreamsMax, math.MaxUint32)),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.ConnectionTimeout(httpHeaderWithin),
		grpc.ChainUnaryInterceptor(c.Unary...),
		grpc.ChainStreamInterceptor(c.Stream...),
	}
	if c.Internal {
		opts = append(opts, grpc.ForceServerCodecV2(codec.New(c.Payloads)))
	} else {
		opts = append(opts, grpc.ReadBufferSize(readBufferBytes))
	}
	if c.Workers > 0 {
		opts = append(opts, grpc.NumStreamWorkers(c.Workers))
	}
	if c.RecvBytesMax > 0 {
		opts = append(opts, grpc.MaxRecvMsgSize(c.RecvBytesMax))
	}
	return append(opts, c.Options...)
}

// RegisterService implements grpc.ServiceRegistrar for the generated RegisterXServer functions. It
// must be called before Serve.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	if s.config.IgnoreHalfClose {
		desc = withoutHalfClose(desc, s.config.ClosesWithRequest)
	}
	s.grpc.RegisterService(desc, impl)
}

// SetServing sets the status that the standard health service reports for the whole server (the
// empty service name).
func (s *Server) SetServing(serving bool) {
	status := healthpb.HealthCheckResponse_NOT_SERVING
	if serving {
		status = healthpb.HealthCheckResponse_SERVING
	}
	s.health.SetServingStatus("", status)
}

// Addresses returns the bound addresses, in the order of the listeners.
func (s *Server) Addresses() []net.Addr {
	var addresses []net.Addr
	for _, m := range s.muxes {
		addresses = append(addresses, m.under.Addr())
	}
	return addresses
}

// Serve blocks until the server stops. It returns nil after Stop, or the first listener error.
func (s *Server) Serve() error {
	s.served.Store(true)
	var group errgroup.Group
	if len(s.muxes) > 0 {
		group.Go(func() error { return ended(s.shared.server.Serve(s.shared.conns)) })
	}
	for _, m := range s.muxes {
		group.Go(func() error {
			err := m.serve()
			if err != nil {
				s.close() // stop entirely rather than serve on only some addresses
			}
			return err
		})
		group.Go(func() error { return ended(s.grpc.Serve(m.http2)) })
		group.Go(func() error { return ended(s.http.Serve(m.http1)) })
	}
	return group.Wait()
}

// ended returns err, or nil if err only signals that the server was stopped.
func ended(err error) error {
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// Stop shuts the server down. It sets the health status to NOT_SERVING, stops accepting
// connections, waits for running calls until GraceMax elapses or ctx ends, and then closes all
// connections. It returns after the gRPC handlers have returned.
func (s *Server) Stop(ctx context.Context) {
	s.health.Shutdown()
	for _, m := range s.muxes {
		m.close()
	}
	grace, cancel := context.WithTimeout(ctx, cmp.Or(s.config.GraceMax, time.Second))
	defer cancel()
	graceful := make(chan struct{})
	go func() { defer close(graceful); s.grpc.GracefulStop(); s.shared.open.Wait() }()
	_ = s.http.Shutdown(grace)
	select {
	case <-graceful:
	case <-grace.Done():
	}
	s.close()
	<-graceful
}

// CloseUnused releases the listeners and goroutines of a server whose Serve was never called.
func (s *Server) CloseUnused() {
	if !s.served.Load() {
		s.close()
	}
}

// close closes all listeners and connections immediately.
func (s *Server) close() {
	for _, m := range s.muxes {
		m.close()
	}
	s.shared.close()
	s.grpc.Stop()
	_ = s.http.Close()
}

// Part returns a lifecycle.Part that runs Serve and Stop.
func (s *Server) Part(name string) lifecycle.Part {
	return lifecycle.Part{
		Name: name,
		Run:  func(context.Context) error { return s.Serve() },
		Stop: func(ctx context.Context) error { s.Stop(ctx); return nil },
	}
}
