package feed_test

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/feed"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
)

const (
	clusterID = 9
	heartbeat = 100 * time.Millisecond
	silence   = timing.T / 2
)

// publisher is a source whose position rises by one with each heartbeat interval.
type publisher struct {
	began  time.Time
	silent atomic.Bool
	behind atomic.Uint64
}

func (p *publisher) head() uint64 { return 1000 + uint64(time.Since(p.began)/heartbeat) }

func (p *publisher) publish(ctx context.Context, send func(*feedv1.Message)) {
	for range await.Ticks(ctx, heartbeat) {
		if !p.silent.Load() {
			send(&feedv1.Message{ClusterId: clusterID, Publisher: 1, LeaseSequence: p.head() - p.behind.Load()})
		}
	}
}

type node struct {
	consensusv1.UnimplementedConsensusServer
	publisher
	id           uint64
	open, opened atomic.Int32
}

func (n *node) Join(stream consensusv1.Consensus_JoinServer) error {
	for {
		if _, err := stream.Recv(); err != nil {
			return err
		}
		report := &consensusv1.Topology{
			ClusterId: clusterID, MemberId: n.id, Leader: 1, Term: 1, Release: version.Holdfast,
		}
		if err := stream.Send(report); err != nil {
			return err
		}
	}
}

func (n *node) Feed(_ *consensusv1.FeedRequest, stream consensusv1.Consensus_FeedServer) error {
	n.opened.Add(1)
	n.open.Add(1)
	defer n.open.Add(-1)
	n.publish(stream.Context(), func(m *feedv1.Message) { _ = stream.Send(m) })
	return nil
}

type conn struct{ *inprocess.Conn }

func (c conn) Close() error { c.Conn.Close(); return nil }

// rig is a Follower with a bus and two nodes, of which it prefers a.
type rig struct {
	*feed.Follower
	bus      publisher
	a, b     node
	received await.Highest[uint64]
}

func simulate(t *testing.T, test func(*testing.T, *rig)) {
	t.Helper()
	testutil.Simulate(t, func(t *testing.T) {
		r, log := &rig{}, slog.New(slog.DiscardHandler)
		r.bus.began, r.a.began, r.b.began, r.a.id, r.b.id = time.Now(), time.Now(), time.Now(), 1, 2
		nodes := map[string]*node{"a:1": &r.a, "b:1": &r.b}
		client := cluster.New(cluster.Config{
			Endpoints: []string{"a:1"}, Log: log, Announcement: &consensusv1.Announcement{},
			Dial: func(address string) (cluster.Conn, error) {
				c := inprocess.New(address)
				consensusv1.RegisterConsensusServer(c, nodes[address])
				return conn{c}, nil
			},
		})
		defer client.Pool().Close()
		messages := bus.NewMemory(bus.Limits{}).Connect()
		defer messages.Close()
		r.Follower = feed.NewFollower(feed.Config{
			Cluster: client, Bus: messages, Silence: silence, Dial: client.Pool().Get, Log: log, Gap: func(string) {},
			Position: (*feedv1.Message).GetLeaseSequence, Known: r.bus.head,
			Request: func() *consensusv1.FeedRequest { return &consensusv1.FeedRequest{} },
			Receive: func(m *feedv1.Message, _ bus.Header) { r.received.Raise(m.GetLeaseSequence()) },
			Nodes: func(late string) []string {
				return slices.DeleteFunc([]string{"a:1", "b:1"}, func(node string) bool { return node == late })
			},
		})
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		running.Go(func() { client.Run(ctx) })
		_, joined := await.Until(ctx, client.State, func(s *cluster.State) bool { return s.ClusterID != 0 })
		require.True(t, joined)
		running.Go(func() { assert.NoError(t, r.Run(ctx, "changes")) })
		running.Go(func() {
			r.bus.publish(ctx, func(m *feedv1.Message) { assert.NoError(t, messages.PublishValue("changes", nil, m)) })
		})
		r.expect(t, time.Minute, 0, 0)
		require.Zero(t, r.a.opened.Load(), "a bus that works needs no node")
		test(t, r)
	})
}

// expect lets time pass. It then requires the given streams at the two nodes, and that the service is up to date.
func (r *rig) expect(t *testing.T, after time.Duration, atA, atB int32) {
	t.Helper()
	synctest.Sleep(after)
	require.Equal(t, []int32{atA, atB}, []int32{r.a.open.Load(), r.b.open.Load()})
	require.InDelta(t, r.bus.head(), r.received.Load(), 1)
}

func TestASilentBusIsLeftUntilItHasWorkedForASecond(t *testing.T) {
	simulate(t, func(t *testing.T, r *rig) {
		r.bus.silent.Store(true)
		r.expect(t, time.Duration(silence)+3*heartbeat, 1, 0)
		r.bus.silent.Store(false)
		r.expect(t, 900*time.Millisecond, 1, 0)
		r.expect(t, 500*time.Millisecond, 0, 0)
	})
}

func TestALateBusIsLeftForAsLongAsItIsLate(t *testing.T) {
	simulate(t, func(t *testing.T, r *rig) {
		r.bus.behind.Store(1)
		synctest.Sleep(time.Minute)
		require.Zero(t, r.a.opened.Load(), "one heartbeat behind is not late")
		r.bus.behind.Store(20)
		r.expect(t, time.Duration(timing.T)+4*heartbeat, 1, 0)
		r.expect(t, time.Minute, 1, 0)
		require.EqualValues(t, 1, r.a.opened.Load())
		r.bus.behind.Store(0)
		r.expect(t, 2*time.Second, 0, 0)
	})
}

func TestALateNodeIsReplaced(t *testing.T) {
	simulate(t, func(t *testing.T, r *rig) {
		r.bus.silent.Store(true)
		r.expect(t, 5*time.Second, 1, 0)
		r.a.behind.Store(20)
		r.expect(t, time.Duration(timing.T)+5*heartbeat, 0, 1)
	})
}

func TestReopenReturnsToTheBestNode(t *testing.T) {
	simulate(t, func(t *testing.T, r *rig) {
		r.bus.silent.Store(true)
		r.a.silent.Store(true)
		r.expect(t, 5*time.Second, 0, 1)
		r.a.silent.Store(false)
		r.expect(t, 5*time.Second, 0, 1)
		r.Reopen()
		r.expect(t, heartbeat, 1, 0)
	})
}
