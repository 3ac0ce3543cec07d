package bus_test

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/bus/bustest"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

func TestMemory(t *testing.T) {
	bustest.Run(t, func(_ *testing.T, limits bus.Limits) bustest.Server {
		memory := bus.NewMemory(limits)
		return bustest.Server{
			Connect: func(*testing.T) bus.Bus { return memory.Connect() },
			SetDown: func(_ *testing.T, down bool) { memory.SetDown(down) },
		}
	})
}

// TestNATSWithoutServer covers what the NATS binding does with nobody there; the suite needs a server.
func TestNATSWithoutServer(t *testing.T) {
	b, err := bus.NewNATS(bus.NATSConfig{URL: "nats://127.0.0.1:1", Name: "test", Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err, "a server that is not there is no error")
	require.False(t, b.Connected())
	require.ErrorIs(t, b.Publish("x", nil, nil), bus.ErrDisconnected)
	require.EqualValues(t, 1, b.Dropped())
	s, err := b.Subscribe("x", func(bus.Message) {}, func(bus.Cause) {})
	require.NoError(t, err)
	require.NoError(t, s.Unsubscribe())
	require.NoError(t, b.Close())
	require.ErrorIs(t, b.Publish("x", nil, nil), bus.ErrClosed)
}

// An unreachable server and the resulting message loss are reported.
func TestUnreachableNATSIsReported(t *testing.T) {
	registry, log := prometheus.NewRegistry(), make(lines, 100)
	b, err := bus.NewNATS(bus.NATSConfig{
		URL: "nats://127.0.0.1:1", Name: "test", Logger: slog.New(slog.NewTextHandler(log, nil)), Metrics: registry,
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, b.Close()) }()
	select {
	case line := <-log:
		require.Contains(t, line, "NATS cannot be reached")
	case <-time.After(10 * time.Second):
		require.FailNow(t, "nothing was logged")
	}
	require.Error(t, b.Publish("x", nil, nil))
	shown, err := registry.Gather()
	require.NoError(t, err)
	require.Len(t, shown, 2)
	require.Equal(t, "holdfast_bus_connected", shown[0].GetName())
	require.Zero(t, shown[0].GetMetric()[0].GetGauge().GetValue())
	require.Equal(t, "holdfast_bus_dropped_total", shown[1].GetName())
	require.InDelta(t, 1, shown[1].GetMetric()[0].GetCounter().GetValue(), 0)
}

// lines is a log that can be read while it is written.
type lines chan string

func (l lines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// Who starts with a bus that takes connections and says nothing is held up by nothing.
func TestNATSIsNotWaitedFor(t *testing.T) {
	silent, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, silent.Close()) }()
	const half = time.Second // of the time that a server has to answer
	least := time.Hour
	for n := 0; n < 3 && least >= half; n++ { // a busy machine is late now and then, who waits is so each time
		began := time.Now()
		b, err := bus.NewNATS(bus.NATSConfig{URL: "nats://" + silent.Addr().String(), Name: "test", Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		_, err = b.Subscribe("x", func(bus.Message) {}, func(bus.Cause) {})
		require.NoError(t, err)
		least = min(least, time.Since(began))
		require.False(t, b.Connected())
		require.NoError(t, b.Close())
	}
	require.Less(t, least, half)
}

func TestNATSNeedsAURL(t *testing.T) {
	for _, url := range []string{"nats://127.0.0.1:port", "nats://user:secret@127.0.0.1:port", "nats://user:secret#1@127.0.0.1:4222"} {
		_, err := bus.NewNATS(bus.NATSConfig{URL: url, Logger: slog.New(slog.DiscardHandler)})
		require.ErrorContains(t, err, "--nats-url")
		require.NotContains(t, err.Error(), "secret")
		require.True(t, failure.Is(err, failure.Config), "%v", err)
	}
}
