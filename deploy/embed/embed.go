// Package embed runs a Holdfast member inside the calling process, as etcd's embed package does for
// etcd. Clients connect to it with clientv3. For tests, package embedtest does both in one line.
//
// The member leaves the process's garbage collector settings, timer slack, signal handlers, gRPC
// logger, OpenTelemetry globals and Prometheus registry alone, and does not notify systemd. Several
// members can run in one process. HOLDFAST_ and ETCD_ variables are ignored; OTEL_ variables apply.
//
// Start runs two garbage collections, to release the memory that loading the data has used.
//
// Importing this package also imports net/http/pprof, which adds handlers to http.DefaultServeMux.
// Do not serve that mux to untrusted clients.
package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/holdfastdb/holdfast/deploy/internal/standalone"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Config describes a member. Only DataDir is required.
type Config struct {
	// DataDir holds the member's data and is created if it does not exist.
	DataDir string
	// ClientURL and PeerURL are where the member listens, and what it advertises to clients and other
	// members. Each defaults to a free port on 127.0.0.1, which differs from one start to the next.
	// Members of a cluster need a fixed PeerURL.
	ClientURL, PeerURL string
	// Flags are further flags of the holdfast command, such as "--name=a". They override the fields above.
	Flags []string
	// Log receives the log, one line per Write, from one goroutine at a time. Nil discards it.
	Log io.Writer
	// MemoryLimit is the member's part of the program's memory, in bytes. Its memory budget is half of that.
	// The default is a quarter of the Go runtime's limit, if that has one.
	MemoryLimit int64
}

// Server is a running member. Its methods are safe for concurrent use.
type Server struct {
	endpoints []string
	stop      context.CancelFunc
	done      chan struct{}
	err       error // set before done is closed
}

// startAttempts limits the retries when another process takes a free port before the member binds it.
const startAttempts = 5

// Start starts a member and returns once it serves clients, which in a cluster needs a quorum. ctx
// limits only the start; after that the member runs until Close is called or it fails.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	if cfg.DataDir == "" {
		return nil, errors.New("start holdfast: Config.DataDir is required")
	}
	if cfg.MemoryLimit < 0 {
		return nil, fmt.Errorf("start holdfast: Config.MemoryLimit is %d, but must not be negative", cfg.MemoryLimit)
	}
	for attempt := 1; ; attempt++ {
		server, err := start(ctx, cfg)
		if err == nil {
			return server, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) || attempt == startAttempts {
			return nil, fmt.Errorf("start holdfast: %w", err)
		}
	}
}

func start(ctx context.Context, cfg Config) (*Server, error) {
	flags, err := cfg.flags(ctx)
	if err != nil {
		return nil, err
	}
	grace := cfg.cancelGrace()
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	s := &Server{stop: stop, done: make(chan struct{})}
	log, ready := &logWriter{w: cmp.Or(cfg.Log, io.Discard)}, make(chan []string, 1)
	go func() {
		defer close(s.done)
		defer log.detach()
		s.err = standalone.Embed(running, flags, cfg.memoryLimit(), log, func(urls []string) { ready <- urls })
	}()
	select {
	case s.endpoints = <-ready:
		return s, nil
	case <-s.done:
		return nil, cmp.Or(s.Close(), errors.New("the member exited without serving; remove --help and --version from Config.Flags"))
	case <-ctx.Done():
	}
	select {
	case <-ready:
	case <-s.done:
	case <-time.After(grace):
	}
	return nil, errors.Join(context.Cause(ctx), s.Close())
}

// memoryLimit returns MemoryLimit or its default, which leaves room for three members and the program.
func (cfg Config) memoryLimit() int64 {
	limit := debug.SetMemoryLimit(-1)
	if limit != math.MaxInt64 {
		limit /= 4
	}
	return cmp.Or(cfg.MemoryLimit, limit)
}

// cancelGrace returns how long a canceled start may continue. An unfinished bootstrap can only be resumed with
// the same peer URL, so one on a free port must finish.
func (cfg Config) cancelGrace() time.Duration {
	const bootstrapTimeout = 10 * time.Second
	if _, err := os.Stat(filepath.Join(cfg.DataDir, "member")); err == nil || cfg.PeerURL != "" {
		return 0
	}
	return bootstrapTimeout
}

// Endpoints returns the member's advertised client URLs, for clientv3.Config.Endpoints.
func (s *Server) Endpoints() []string { return slices.Clone(s.endpoints) }

// Done returns a channel that is closed when the member has stopped: after Close, after a failure, or
// after its removal from the cluster. Close returns the reason.
func (s *Server) Done() <-chan struct{} { return s.done }

// Close stops the member, waits until it has released its ports and data directory, and returns the
// error that stopped it, if any. It may be called more than once.
func (s *Server) Close() error {
	s.stop()
	<-s.done
	return s.err
}

// flags returns the member's command line, with free ports for the URLs that are not set.
func (cfg Config) flags(ctx context.Context) ([]string, error) {
	for _, url := range []*string{&cfg.ClientURL, &cfg.PeerURL} {
		if *url != "" {
			continue
		}
		l, err := host.Current().Listen(&net.ListenConfig{}, ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("find a free port: %w", err)
		}
		defer func() { _ = l.Close() }() // held until both ports are chosen, so that they differ
		*url = "http://" + l.Addr().String()
	}
	return append([]string{
		"--data-dir=" + cfg.DataDir,
		"--listen-client-urls=" + cfg.ClientURL, "--advertise-client-urls=" + cfg.ClientURL,
		"--listen-peer-urls=" + cfg.PeerURL, "--initial-advertise-peer-urls=" + cfg.PeerURL,
		"--listen-before-bootstrap=false",
	}, cfg.Flags...), nil
}

// logWriter serializes writes to the caller's log and ends them when the member has stopped. A
// test's output must not be written to after the test.
type logWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *logWriter) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(line)
}

func (l *logWriter) detach() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.w = io.Discard
}
