// Package bus holds what needs a real NATS server: the conformance suite of services/bus over the network, and what a
// subscriber outside of a standalone process hears.
package bus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/bus/bustest"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

const natsProgram = "nats-server"

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "certs")...))
}

const (
	host = "127.0.0.1"
	// waitTimeout limits every wait. Reaching it fails the test.
	waitTimeout = 15 * time.Second
	// tick is how often a wait looks.
	tick = 5 * time.Millisecond
)

// The binding to NATS does what the one in memory does.
func TestConformance(t *testing.T) {
	bustest.Run(t, func(t *testing.T, limits bus.Limits) bustest.Server {
		t.Helper()
		// Cleaned up after everything else of the test.
		before := goleak.IgnoreCurrent()
		t.Cleanup(func() { require.NoError(t, testutil.FindLeaks(before)) })
		s := newServer(t)
		s.start(t)
		return bustest.Server{
			Connect: func(t *testing.T) bus.Bus { t.Helper(); return s.connect(t, limits) },
			SetDown: func(t *testing.T, down bool) {
				t.Helper()
				if down {
					s.kill(t)
				} else {
					s.start(t)
				}
			},
		}
	})
}

// server is a nats-server on a port of its own, which it keeps from one life to the next.
type server struct {
	address string
	config  string
	env     []string
	log     *transcript
	process *exec.Cmd // nil while it is down
}

func newServer(t *testing.T) *server {
	t.Helper()
	ports, err := runner.FreePorts(t.Context(), host)
	require.NoError(t, err)
	s := &server{
		address: net.JoinHostPort(host, strconv.Itoa(ports["nats"].Client)),
		config:  filepath.Join(t.TempDir(), "nats.conf"),
		log:     &transcript{},
	}
	s.configure(t, "")
	t.Cleanup(func() { s.kill(t) })
	return s
}

// configure writes the configuration, with further lines, for the next start or reload.
func (s *server) configure(t *testing.T, further string) {
	t.Helper()
	// As the systems set it up: a slow subscriber loses messages of its own and stalls no publisher.
	text := fmt.Sprintf("listen: %q\nno_fast_producer_stall: true\n%s", s.address, further)
	require.NoError(t, os.WriteFile(s.config, []byte(text), 0o600))
}

// start runs the server and waits until it listens.
func (s *server) start(t *testing.T) {
	t.Helper()
	// It outlives the context of the test, whose clean-up still uses it.
	s.process = exec.CommandContext(context.WithoutCancel(t.Context()), framework.Program(t, natsProgram), "--config", s.config)
	s.process.Env, s.process.Stderr = append(os.Environ(), s.env...), s.log
	require.NoError(t, s.process.Start())
	require.Eventually(t, func() bool {
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(t.Context(), "tcp", s.address)
		if err != nil {
			return false
		}
		return conn.Close() == nil
	}, waitTimeout, tick, "nats-server does not listen at %s:\n%s", s.address, s.log)
}

// kill ends the server without a farewell, as a crash does.
func (s *server) kill(t *testing.T) {
	t.Helper()
	if s.process == nil {
		return
	}
	require.NoError(t, s.process.Process.Kill())
	err := s.process.Wait()
	if _, killed := errors.AsType[*exec.ExitError](err); !killed {
		require.NoError(t, err)
	}
	s.process = nil
}

func (s *server) connect(t *testing.T, limits bus.Limits) bus.Bus {
	t.Helper()
	return connect(t, s.address, limits)
}

func connect(t *testing.T, address string, limits bus.Limits) bus.Bus {
	t.Helper()
	b, err := bus.NewNATS(bus.NATSConfig{
		URL: "nats://" + address, Name: t.Name(), Limits: limits, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	return b
}

// A subscription made after the connection reports that it is up sees no gap, however late earlier
// subscriptions are notified of the connection.
func TestSubscribedOnceConnected(t *testing.T) {
	s := newServer(t)
	s.start(t)
	gaps := make(chan bus.Cause, 10)
	connected, subscribed := make(chan struct{}), make(chan struct{})
	b, err := bus.NewNATS(bus.NATSConfig{
		URL: "nats://" + s.address, Name: t.Name(), Logger: slog.New(blocksOnce{reached: connected, release: subscribed}),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Close()) })
	<-connected // the connection is about to notify its subscriptions
	require.True(t, b.Connected())
	messages := make(chan bus.Message, 10)
	_, err = b.Subscribe("x", func(m bus.Message) { messages <- m }, func(c bus.Cause) { gaps <- c })
	require.NoError(t, err)
	close(subscribed)
	require.NoError(t, b.Publish("x", nil, nil))
	select {
	case <-messages:
	case <-time.After(waitTimeout):
		require.FailNow(t, "what is published arrives")
	}
	s.kill(t)
	require.Equal(t, bus.Disconnect, <-gaps, "the first gap is the first interruption")
}

// The limit of an account is not in a server's greeting, and may arrive just after the connection is established.
func TestThePayloadLimitOfAnAccountApplies(t *testing.T) {
	s := newServer(t)
	s.configure(t, "accounts { a { users [{user: u}], limits {max_payload: 64KB} } }\nno_auth_user: u\n")
	s.start(t)
	for range 20 {
		b := s.connect(t, bus.Limits{})
		require.Eventually(t, b.Connected, waitTimeout, tick)
		limit := b.PayloadBytesMax()
		require.NoError(t, b.Close())
		require.Less(t, limit, 64<<10)
	}
}

// A server whose payload limit was lowered disconnects a client that still uses the old limit, with
// an error that nats.go treats as fatal.
func TestConnectionComesBackAfterAnyError(t *testing.T) {
	s := newServer(t)
	s.start(t)
	b := s.connect(t, bus.Limits{})
	t.Cleanup(func() { require.NoError(t, b.Close()) })
	messages, gaps := make(chan bus.Message, 100), make(chan bus.Cause, 100)
	_, err := b.Subscribe("x", func(m bus.Message) { messages <- m }, func(c bus.Cause) { gaps <- c })
	require.NoError(t, err)
	require.Eventually(t, b.Connected, waitTimeout, tick)

	s.configure(t, "max_payload: 64KB\n")
	require.NoError(t, s.process.Process.Signal(syscall.SIGHUP))
	large := make([]byte, 900<<10)
	require.Eventually(t, func() bool { // the server takes a moment to read it
		_ = b.Publish("large", nil, large)
		return len(gaps) > 0 && <-gaps == bus.Disconnect
	}, waitTimeout, tick, "the server ends the connection")
	require.Eventually(t, b.Connected, waitTimeout, tick, "it connects again")
	require.Equal(t, bus.Reconnect, <-gaps)
	require.Less(t, b.PayloadBytesMax(), 64<<10)
	require.ErrorIs(t, b.Publish("large", nil, large), bus.ErrTooLarge)
	require.NoError(t, b.Publish("x", nil, []byte("back")))
	select {
	case m := <-messages:
		require.Equal(t, "back", string(m.Payload))
	case <-time.After(waitTimeout):
		require.FailNow(t, "the subscription was not made again")
	}
}

// A service that may not publish on a subject says so, and not for each message.
func TestRefusalIsLoggedOnce(t *testing.T) {
	s := newServer(t)
	s.configure(t, `
no_auth_user: anybody
authorization: {users: [{user: anybody, permissions: {publish: {deny: ["often", "last"]}}}]}
`)
	s.start(t)
	log := make(lines, 1000)
	b, err := bus.NewNATS(bus.NATSConfig{URL: "nats://" + s.address, Name: t.Name(), Logger: slog.New(slog.NewTextHandler(log, nil))})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Close()) })
	require.Eventually(t, b.Connected, waitTimeout, tick)
	for range 100 {
		require.NoError(t, b.Publish("often", nil, nil))
	}
	require.NoError(t, b.Publish("last", nil, nil))
	for reported := 0; ; {
		select {
		case line := <-log:
			if strings.Contains(line, "often") {
				reported++
			}
			if strings.Contains(line, "last") {
				require.Equal(t, 1, reported)
				return
			}
		case <-time.After(waitTimeout):
			require.FailNow(t, "the refusal was not reported")
		}
	}
}

// lines is a log that can be read while it is written.
type lines chan string

func (l lines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// blocksOnce is a log whose first record waits for release.
type blocksOnce struct{ reached, release chan struct{} }

func (h blocksOnce) Enabled(context.Context, slog.Level) bool { return true }
func (h blocksOnce) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h blocksOnce) WithGroup(string) slog.Handler            { return h }

func (h blocksOnce) Handle(context.Context, slog.Record) error {
	select {
	case <-h.release:
	default:
		close(h.reached)
		<-h.release
	}
	return nil
}
