package status

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// recoveryTimeout allows for the detection of a fault of the bus, and for its report to end.
const recoveryTimeout = 45 * time.Second

// natsServer is a process named nats whose accounts a test can change.
type natsServer struct {
	*framework.Cluster
	address, monitor, config string
}

func startNATS(t *testing.T, accounts string) *natsServer {
	t.Helper()
	ports, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	s := &natsServer{
		address: fmt.Sprint("127.0.0.1:", ports["nats"].Client),
		monitor: fmt.Sprint("127.0.0.1:", ports["nats"].Metrics),
		config:  filepath.Join(t.TempDir(), "nats.conf"),
	}
	s.configure(t, accounts)
	s.Cluster = framework.StartProcess(t, runner.Process{
		Name: "nats", Path: framework.Program(t, "nats-server"), Args: []string{"--config", s.config},
		Ready: "http://" + s.monitor + "/healthz",
	})
	return s
}

// configure writes the configuration for the next start or reload.
func (s *natsServer) configure(t *testing.T, accounts string) {
	t.Helper()
	const format = "listen: %q\nhttp: %q\nno_fast_producer_stall: true\naccounts {%s}"
	require.NoError(t, os.WriteFile(s.config, fmt.Appendf(nil, format, s.address, s.monitor, accounts), 0o600))
}

func (s *natsServer) url(user string) string { return fmt.Sprintf("nats://%s:pw@%s", user, s.address) }

// subscribe returns the messages that the user reader receives on a subject.
func (s *natsServer) subscribe(t *testing.T, subject string) <-chan bus.Message {
	t.Helper()
	reader, err := bus.NewNATS(bus.NATSConfig{URL: s.url("reader"), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, reader.Close()) })
	require.Eventually(t, reader.Connected, timeout, poll)
	messages := make(chan bus.Message, 100)
	_, err = reader.Subscribe(subject, func(m bus.Message) { messages <- m }, func(bus.Cause) {})
	require.NoError(t, err)
	return messages
}

// awaitBusReport waits until the output of `holdfast status`, joined into one line, matches all patterns.
func awaitBusReport(t *testing.T, c *framework.Cluster, patterns ...string) {
	t.Helper()
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		output, _ := runStatus(t, "--endpoints", c.Endpoints()[0])
		for _, pattern := range patterns {
			assert.Regexp(collect, pattern, strings.Join(strings.Fields(output), " "))
		}
	}, recoveryTimeout, 500*time.Millisecond)
}

func TestStatusSaysWhyNoMessagesArrive(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		oneAccount := func(permissions string) string {
			return fmt.Sprintf(`A: {users: [{user: reader, password: pw}, {user: node, password: pw, %[1]s},
				{user: hub, password: pw, %[1]s}, {user: lease, password: pw, %[1]s}]}`, permissions)
		}
		nats := startNATS(t, oneAccount(`permissions: {publish: other, subscribe: other}`))
		extra := map[string][]string{}
		users := map[string]string{"n1": "node", "n2": "node", "n3": "node", "hub1": "hub", "lease1": "lease"}
		for name, user := range users {
			extra[name] = []string{"--nats-url", nats.url(user)}
		}
		c := framework.Split(t, framework.Options{Extra: extra, Without: []string{"nats", "hub2", "lease2"}})
		lease, err := c.Client(t).Grant(t.Context(), 600)
		require.NoError(t, err)
		id := lease.GetClusterId()
		events := nats.subscribe(t, bus.LeaseEventsSubject(id))
		awaitBusReport(t, c, "hub1 may not subscribe to "+bus.ChangesSubject(id),
			`n\d may not publish on `+bus.ChangesSubject(id),
			"lease1 may not publish on "+bus.LeaseEventsSubject(id))

		nats.configure(t, oneAccount(`permissions: {publish: ">", subscribe: ">"}`))
		nats.Kill(t, "nats", syscall.SIGHUP)
		awaitBusReport(t, c, `nats nats - \S+ unknown - - healthy`)
		require.Eventually(t, func() bool { return len(events) > 0 }, recoveryTimeout, poll, "no lease event arrives")
		event, err := bus.Decode[leasev1.Event](<-events)
		require.NoError(t, err)
		require.EqualValues(t, lease.ID, event.GetLease(), "the event that was refused")
		require.EqualValues(t, 1, event.GetNumber())
		require.NotZero(t, event.GetIncarnation())

		// In an account of its own, the hub gets neither messages nor errors.
		nats.Kill(t, "nats", syscall.SIGKILL)
		nats.configure(t, `A: {users: [{user: node, password: pw}, {user: lease, password: pw}]},
			B: {users: [{user: hub, password: pw}]}`)
		nats.Start(t, "nats")
		awaitBusReport(t, c, "NATS delivers no messages to hub1:")
	})
}
