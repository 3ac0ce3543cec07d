package bus

import (
	"fmt"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/bus"
)

// recoveryTimeout allows for the detection of a fault, and for its report to end.
const recoveryTimeout = 3 * waitTimeout

func (s *server) reload(t *testing.T, further string) {
	t.Helper()
	s.configure(t, further)
	require.NoError(t, s.process.Process.Signal(syscall.SIGHUP))
}

func receive(t *testing.T, messages <-chan bus.Message) bus.Message {
	t.Helper()
	select {
	case m := <-messages:
		return m
	case <-time.After(recoveryTimeout):
		require.FailNow(t, "no message arrives")
		return bus.Message{}
	}
}

func TestASubscriptionReturnsWithItsPermission(t *testing.T) {
	t.Parallel()
	const user = "no_auth_user: u\nauthorization: {users: [{user: u, permissions: {subscribe: %s}}]}"
	s := newServer(t)
	s.configure(t, fmt.Sprintf(user, "x"))
	s.start(t)
	c := dial(t, bus.NATSConfig{URL: "nats://" + s.address}).awaitConnected(t)
	messages := c.subscribe(t, "x")
	require.NoError(t, c.Publish("x", nil, nil))
	receive(t, messages)

	s.reload(t, fmt.Sprintf(user, "other"))
	c.awaitLog(t, deniedSubscription+"x")
	require.Equal(t, []string{"subscribe to x"}, bus.Link(c.Bus).GetDenied())
	s.reload(t, fmt.Sprintf(user, "x"))
	require.Eventually(t, func() bool { return c.Publish("x", nil, nil) == nil && len(messages) > 0 }, waitTimeout,
		10*tick)
}

func TestMessagesForAFrozenServerGoToTheNext(t *testing.T) {
	t.Parallel()
	frozen := newServer(t)
	frozen.start(t)
	next := newServer(t)
	publisher := dial(t, bus.NATSConfig{URL: "nats://" + frozen.address + ",nats://" + next.address}).awaitConnected(t)
	next.start(t)
	subscriber := dial(t, bus.NATSConfig{URL: "nats://" + next.address}).awaitConnected(t)
	messages := subscriber.subscribe(t, "x")
	require.NoError(t, subscriber.Publish("x", nil, nil))
	receive(t, messages)

	require.NoError(t, frozen.process.Process.Signal(syscall.SIGSTOP))
	_, err := syscall.Wait4(frozen.process.Process.Pid, nil, syscall.WUNTRACED, nil)
	require.NoError(t, err)
	for i := range 20 {
		require.NoError(t, bus.PublishAtLeastOnce(publisher.Bus, "x", nil, []byte(strconv.Itoa(i))))
	}
	for want := 0; want < 20; {
		got, err := strconv.Atoi(string(receive(t, messages).Payload))
		require.NoError(t, err)
		require.LessOrEqual(t, got, want, "a message may be repeated, but not skipped")
		want = max(want, got+1)
	}
	require.Zero(t, publisher.Dropped())
}

func TestEveryUnconfirmedMessageIsCounted(t *testing.T) {
	t.Parallel()
	c := dial(t, bus.NATSConfig{URL: "nats://" + newServer(t).address, Limits: bus.Limits{PublishBytesMax: 4 << 10}})
	var err error
	var published uint64
	for ; err == nil && published < 1000; published++ {
		err = bus.PublishAtLeastOnce(c.Bus, "x", nil, nil)
	}
	require.ErrorIs(t, err, bus.ErrFull)
	require.EqualValues(t, 1, c.Dropped())
	require.NoError(t, c.Close())
	require.Equal(t, published, c.Dropped())
}
