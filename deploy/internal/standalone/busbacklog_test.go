package standalone

import (
	"bufio"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network"
)

func TestSubscribersThatStopReadingStayWithinTheBudget(t *testing.T) {
	const stalled, messageBytes, timeout = 12, 128 << 10, 30 * time.Second
	budget := memory.NewBudget(128 << 20)
	logger := slog.New(slog.DiscardHandler)
	b, err := newProcessBus(busSettings{listen: "127.0.0.1:0"}, network.New(logger), budget, logger)
	require.NoError(t, err)
	defer b.close()
	publisher, err := b.connect("publisher")
	require.NoError(t, err)
	defer publisher.Close()
	require.Eventually(t, publisher.Connected, timeout, time.Millisecond)

	reader, err := bus.NewNATS(bus.NATSConfig{URL: b.nats.Addr().String(), Logger: b.logger})
	require.NoError(t, err)
	defer reader.Close()
	messages := make(chan bus.Message, 1)
	_, err = reader.Subscribe("changes", func(m bus.Message) { messages <- m }, func(bus.Cause) {})
	require.NoError(t, err)
	subscribed := func() bool { return b.nats.GlobalAccount().SubscriptionInterest("changes") }
	require.Eventually(t, subscribed, timeout, time.Millisecond)
	for range stalled {
		conn, err := net.Dial("tcp", b.nats.Addr().String())
		require.NoError(t, err)
		defer conn.Close()
		fmt.Fprint(conn, "CONNECT {}\r\nSUB changes 1\r\nPING\r\n")
		for lines := bufio.NewScanner(conn); lines.Text() != "PONG"; {
			require.True(t, lines.Scan(), lines.Err())
		}
	}

	exchange := func(bytes int) {
		require.NoError(t, publisher.Publish("changes", nil, make([]byte, bytes)))
		select {
		case <-messages:
		case <-time.After(timeout):
			require.FailNow(t, "a subscriber that reads must get every message")
		}
	}
	var reported int64
	for began := time.Now(); b.nats.NumClients() > 2; {
		require.Less(t, time.Since(began), timeout, "the stalled subscribers stay connected")
		exchange(messageBytes)
		list, err := b.nats.Connz(nil)
		require.NoError(t, err)
		var pending int64
		for _, conn := range list.Conns {
			pending += int64(conn.Pending)
		}
		require.Less(t, pending, budget.Size()/8+2*stalled*messageBytes)
		reported = max(reported, budget.Held()["bus_subscribers"])
	}
	require.Greater(t, reported, int64(messageBytes))
	require.Eventually(t, func() bool {
		return publisher.Publish("heartbeat", nil, nil) == nil && budget.Held()["bus_subscribers"] == 0
	}, timeout, 50*time.Millisecond, "the memory returns to the budget")
	exchange(1)
}
