package cluster

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// fakeNode reports every second and after each announcement, like a real node.
type fakeNode struct {
	consensusv1.UnimplementedConsensusServer
	report  *consensusv1.Topology
	release string

	mu        sync.Mutex
	silent    bool
	announced *consensusv1.Announcement
	// confirmed counts the announcements that only say that nothing has changed.
	confirmed int
}

func (n *fakeNode) Join(stream consensusv1.Consensus_JoinServer) error {
	received := make(chan struct{}, 1)
	go func() {
		for a, err := stream.Recv(); err == nil; a, err = stream.Recv() {
			n.mu.Lock()
			if a.GetUnchanged() {
				n.confirmed++
			} else {
				n.announced = a
			}
			n.mu.Unlock()
			select {
			case received <- struct{}{}:
			default:
			}
		}
	}()
	for last := new(consensusv1.Topology); ; {
		select {
		case <-received:
		case <-time.After(time.Second):
		case <-stream.Context().Done():
			return nil
		}
		n.mu.Lock()
		report, silent := proto.CloneOf(n.report), n.silent
		report.Release = n.release
		report.Services = []*consensusv1.Announcement{n.announced}
		n.mu.Unlock()
		if silent {
			continue
		}
		if proto.Equal(report, last) {
			report = &consensusv1.Topology{Unchanged: true}
		} else {
			last = proto.CloneOf(report)
		}
		if err := stream.Send(report); err != nil {
			return err
		}
	}
}

func (n *fakeNode) setSilent(silent bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silent = silent
}

func (n *fakeNode) last() *consensusv1.Announcement {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.announced
}

func (n *fakeNode) confirmations() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.confirmed
}

type directConn struct{ *inprocess.Conn }

func (c directConn) Close() error { c.Conn.Close(); return nil }

// fakeNodes maps addresses to nodes. Other addresses refuse connections.
type fakeNodes struct{ sync.Map }

func (f *fakeNodes) add(address string, report *consensusv1.Topology) *fakeNode {
	node := &fakeNode{report: report, release: version.Holdfast}
	f.Store(address, node)
	return node
}

func (f *fakeNodes) dial(address string) (Conn, error) {
	node, ok := f.Load(address)
	if !ok {
		return nil, errors.New("connection refused")
	}
	conn := inprocess.New(address)
	consensusv1.RegisterConsensusServer(conn, node.(*fakeNode))
	return directConn{conn}, nil
}

type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

// start runs a Client until stop is called or the test ends.
func start(t *testing.T, config Config) (c *Client, log *logBuffer, stop func()) {
	t.Helper()
	log = &logBuffer{}
	config.Log = slog.New(slog.NewTextHandler(log, nil))
	config.Announcement = &consensusv1.Announcement{Name: "hub1", Run: 7}
	c = New(config)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- lifecycle.NewGroup(config.Log, 0, c.Parts()...).Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
		c.Pool().Close()
	})
	t.Cleanup(stop)
	return c, log, stop
}

func TestEveryMemberGetsTheAnnouncements(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		nodes := &fakeNodes{}
		a := nodes.add("a:1", report(1, 1, 1, 1, "a", "b"))
		c, _, stop := start(t, Config{
			Endpoints: []string{"http://a:1"}, Dial: nodes.dial, Health: func() (uint64, error) { return 3, errors.New("lagging") },
		})
		synctest.Wait()
		state, _ := c.State()
		require.EqualValues(t, 9, state.ClusterID)
		require.ErrorContains(t, state.Member(2).Err, "connection refused")
		b := nodes.add("b:1", report(2, 1, 1, 1, "a", "b"))
		time.Sleep(2 * backoffMax)
		for _, node := range []*fakeNode{a, b} {
			require.Equal(t, "hub1", node.last().GetName())
			require.NotEmpty(t, node.last().GetVersion())
			require.Equal(t, "lagging", node.last().GetHealth().GetProblem())
			require.EqualValues(t, 3, node.last().GetHealth().GetLag())
			require.False(t, node.last().GetDraining())
		}
		stop()
		require.True(t, a.last().GetDraining() && b.last().GetDraining(), "a clean shutdown is announced")
	})
}

func TestAnUnchangedAnnouncementIsOnlyConfirmed(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		nodes := &fakeNodes{}
		current := nodes.add("a:1", report(1, 1, 1, 1, "a"))
		var lag atomic.Uint64
		start(t, Config{
			Endpoints: []string{"http://a:1"}, Dial: nodes.dial,
			Health: func() (uint64, error) { return lag.Load(), nil },
		})
		synctest.Sleep(2 * announceEvery)
		before := current.confirmations()
		synctest.Sleep(10 * announceEvery)
		require.Equal(t, before+10, current.confirmations())
		lag.Store(3)
		synctest.Sleep(announceEvery)
		require.EqualValues(t, 3, current.last().GetHealth().GetLag())
	})
}

func TestANodeThatIsTooOldIsNotUsed(t *testing.T) {
	for release, refused := range map[string]bool{"": true, "0.9.0-dev": true, "0.10.0-dev": false} {
		t.Run(release, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				nodes := &fakeNodes{}
				nodes.add("a:1", report(1, 1, 1, 1, "a")).release = release
				c, log, _ := start(t, Config{Endpoints: []string{"http://a:1"}, Dial: nodes.dial})
				synctest.Sleep(time.Minute)
				state, _ := c.State()
				if !refused {
					require.EqualValues(t, 9, state.ClusterID)
					return
				}
				require.Zero(t, state.ClusterID)
				require.ErrorContains(t, state.Err(), "stop all processes and upgrade them together")
				require.Positive(t, log.count("stop all processes and upgrade them together"))
			})
		})
	}
}

func TestAnUnchangedTopologyKeepsTheNodeReachable(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		nodes := &fakeNodes{}
		nodes.add("a:1", report(1, 1, 1, 1, "a"))
		c, _, _ := start(t, Config{Endpoints: []string{"http://a:1"}, Dial: nodes.dial})
		synctest.Sleep(2 * announceEvery)
		before, _ := c.State()
		time.Sleep(time.Minute)
		after, _ := c.State()
		require.NoError(t, after.Member(1).Err)
		require.Same(t, before.Reports["a:1"], after.Reports["a:1"])
	})
}

func TestOutagesAreLoggedAtALimitedRate(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		nodes := &fakeNodes{}
		c, log, _ := start(t, Config{Endpoints: []string{"a:1"}, Dial: nodes.dial})
		synctest.Wait()
		require.Equal(t, 1, log.count(`level=INFO msg="consensus node is unreachable" endpoint=a:1 error="dial a:1: connection refused"`))
		time.Sleep(warnEvery + warnEvery/2)
		require.Equal(t, 1, log.count("level=WARN"), "the node has had time to start")

		node := nodes.add("a:1", report(1, 1, 1, 1, "a"))
		time.Sleep(2 * backoffMax)
		require.Equal(t, 1, log.count("consensus node is reachable again"))

		node.setSilent(true)
		time.Sleep(time.Duration(silenceTimeout) + time.Millisecond)
		require.Equal(t, 1, log.count(`error="no response for 3s"`), "a new outage does not wait for warnEvery")
		state, _ := c.State()
		require.EqualError(t, state.Err(), "no consensus node reached: a:1: no response for 3s")
	})
}

// The member list makes the other endpoints unnecessary before their first attempt has ended.
func TestWrongEndpointsBesideARightOneAreLogged(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		nodes := &fakeNodes{}
		right := report(1, 1, 1, 1, "a")
		right.InitialPeerUrls = []string{"http://a:1", "http://silent:1"}
		nodes.add("a:1", right)
		nodes.add("silent:1", right).setSilent(true)
		foreign := nodes.add("x:1", &consensusv1.Topology{ClusterId: 10})
		foreign.setSilent(true)
		c, log, _ := start(t, Config{Endpoints: []string{"x:1", "silent:1", "a:1"}, Dial: nodes.dial})
		synctest.Wait()
		foreign.setSilent(false)
		time.Sleep(2 * warnEvery)
		require.Equal(t, 2, log.count(`endpoint=x:1 error="node belongs to cluster 000000000000000a, expected 0000000000000009`))
		require.Equal(t, 2, log.count(`endpoint=silent:1 error="no response for 3s"`), "once before the cluster is chosen, and once after")
		state, _ := c.State()
		require.Equal(t, []Endpoint{{"http", "a:1"}}, state.Endpoints)
		require.NoError(t, state.Conflict(), "a minority of the endpoints is only a warning")
	})
}

func TestNetworkFailuresAreExplained(t *testing.T) {
	listen := func() net.Listener {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		require.NoError(t, err)
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	silent, clientPort, closed := listen(), listen(), listen()
	server := grpc.NewServer()
	go func() { _ = server.Serve(clientPort) }()
	t.Cleanup(server.Stop)
	web := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	require.NoError(t, closed.Close())
	for name, c := range map[string]struct{ address, cause string }{
		"refused":     {closed.Addr().String(), "connection refused"},
		"no host":     {"no..such:2380", "no such host"}, // malformed, so no DNS query is sent
		"silent":      {silent.Addr().String(), "no response"},
		"client port": {clientPort.Addr().String(), "not the peer port"},
		"web server":  {web.Listener.Addr().String(), "not a gRPC server"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client, log, _ := start(t, Config{Endpoints: []string{"http://" + c.address}})
			require.EventuallyWithT(t, func(t *assert.CollectT) {
				state, _ := client.State()
				require.ErrorContains(t, state.Err(), c.cause)
			}, 10*time.Second, 10*time.Millisecond)
			require.Equal(t, 1, log.count(`msg="consensus node is unreachable" endpoint=`+c.address))
		})
	}
}

// A removed member's report does not list the member, so it ends the session that received it.
func TestANodeThatIsNotInItsOwnListIsNotRejoinedAtFullSpeed(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		nodes := &fakeNodes{}
		nodes.add("b:1", report(2, 1, 1, 2, "a"))
		var dials atomic.Int64
		const dialsMax = 100
		start(t, Config{Endpoints: []string{"http://b:1"}, Dial: func(address string) (Conn, error) {
			if dials.Add(1) > dialsMax { // ends a loop that would stop simulated time
				return nil, errors.New("too many dials")
			}
			return nodes.dial(address)
		}})
		time.Sleep(500 * time.Millisecond)
		require.Less(t, dials.Load(), int64(dialsMax))
	})
}
