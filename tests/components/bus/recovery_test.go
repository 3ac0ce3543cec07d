package bus

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// recoveryTimeout allows for the detection of a fault, and for its report to end.
const recoveryTimeout = 3 * waitTimeout

// splitOn starts a split system whose processes log in to s as the users node, hub and lease.
func splitOn(t *testing.T, s *server) *framework.Cluster {
	t.Helper()
	extra := map[string][]string{}
	for name, user := range map[string]string{"n1": "node", "n2": "node", "n3": "node", "hub1": "hub", "lease1": "lease"} {
		extra[name] = []string{"--nats-url", fmt.Sprintf("nats://%s:pw@%s", user, s.address)}
	}
	return framework.Split(t, framework.Options{Extra: extra, Without: []string{"nats", "hub2", "lease2"}})
}

func awaitStatus(t *testing.T, c *framework.Cluster, patterns ...string) {
	t.Helper()
	program := framework.Program(t, "holdfast")
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		output, _ := exec.CommandContext(t.Context(), program, "status", "--endpoints", c.Endpoints()[0]).CombinedOutput()
		for _, pattern := range patterns {
			assert.Regexp(collect, pattern, strings.Join(strings.Fields(string(output)), " "))
		}
	}, recoveryTimeout, 500*time.Millisecond)
}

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

func TestStatusSaysWhyNoMessagesArrive(t *testing.T) {
	t.Parallel()
	users := func(permissions string) string {
		return fmt.Sprintf(`accounts {A: {users: [{user: reader, password: pw}, {user: node, password: pw, %[1]s},
			{user: hub, password: pw, %[1]s}, {user: lease, password: pw, %[1]s}]}}`, permissions)
	}
	const healthy = `nats nats - \S+ unknown - - healthy`
	s := newServer(t)
	s.configure(t, users(`permissions: {publish: other, subscribe: other}`))
	s.start(t)
	c := splitOn(t, s)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	lease, err := c.Client(t).Grant(ctx, 600)
	require.NoError(t, err)
	id := lease.GetClusterId()
	events := dial(t, bus.NATSConfig{URL: "nats://reader:pw@" + s.address}).awaitConnected(t).subscribe(t,
		bus.LeaseEventsSubject(id))
	awaitStatus(t, c, "hub1 may not subscribe to "+bus.ChangesSubject(id),
		`n\d may not publish on `+bus.ChangesSubject(id),
		"lease1 may not publish on "+bus.LeaseEventsSubject(id))

	s.reload(t, users(`permissions: {publish: ">", subscribe: ">"}`))
	awaitStatus(t, c, healthy)
	event, err := bus.Decode[leasev1.Event](receive(t, events))
	require.NoError(t, err)
	require.EqualValues(t, lease.ID, event.GetLease(), "the event that was refused")
	require.EqualValues(t, 1, event.GetNumber())
	require.NotZero(t, event.GetIncarnation())

	// In an account of its own, the hub gets neither messages nor errors.
	s.kill(t)
	s.configure(t, `accounts {A: {users: [{user: node, password: pw}, {user: lease, password: pw}]},
		B: {users: [{user: hub, password: pw}]}}`)
	s.start(t)
	awaitStatus(t, c, "NATS delivers no messages to hub1:")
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
