package calls

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/direct"
	"github.com/holdfastdb/holdfast/services/simtime"
)

// member is a node that takes as long for a call as its request says, and says who leads until it hangs.
type member struct {
	consensusv1.UnimplementedConsensusServer
	id, leader uint64
	hangs      atomic.Bool
}

func (m *member) Join(stream consensusv1.Consensus_JoinServer) error {
	for !m.hangs.Load() {
		if err := stream.Send(&consensusv1.Topology{ClusterId: 1, MemberId: m.id, Term: 1, Leader: m.leader, Members: []*consensusv1.Member{
			{Id: 1, PeerUrls: []string{"leader"}}, {Id: 2, PeerUrls: []string{"follower"}},
		}}); err != nil {
			return err
		}
		select {
		case <-time.After(time.Second):
		case <-stream.Context().Done():
			return nil
		}
	}
	<-stream.Context().Done()
	return nil
}

func (m *member) transport(bool) (transport, error) { return m, nil }
func (m *member) queue() *admissionQueue            { return nil }
func (m *member) Close()                            {}
func (m *member) Cancel(uint64) bool                { return true }
func (m *member) Withdraw(uint64) bool              { return true }

func (m *member) Go(call *consensusv1.Call, _ int, waiter batch.Waiter[*consensusv1.Answer]) (uint64, error) {
	takes, err := time.ParseDuration(string(call.GetRequest()))
	time.AfterFunc(takes, func() {
		if !m.hangs.Load() {
			waiter.Done(&consensusv1.Answer{}, nil)
		}
	})
	return 0, err
}

type directConn struct{ *direct.Conn }

func (c directConn) Close() error { c.Conn.Close(); return nil }

// followed makes a client of a leader and one follower. The leader does not say that it leads, so that every Spread read goes to the follower.
func followed(t *testing.T) (c *Client, follower *member) {
	t.Helper()
	follower = &member{id: 2, leader: 1}
	dial := func(endpoint string) (cluster.Conn, error) {
		conn := direct.New(endpoint)
		consensusv1.RegisterConsensusServer(conn, map[string]*member{"leader": {id: 1}, "follower": follower}[endpoint])
		return directConn{conn}, nil
	}
	nodes := topology.New(topology.Config{Endpoints: []string{"leader", "follower"}, Dial: dial, Log: slog.New(slog.DiscardHandler)})
	pool := nodes.Pool()
	c = New(Config{Timeout: 7 * time.Second, Pool: pool, Topology: nodes})
	c.nodes.Store("follower", follower)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); c.config.Topology.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		<-ended
		pool.Close()
		time.Sleep(7 * time.Second) // until the last answer has come
	})
	synctest.Wait()
	require.Equal(t, []string{"follower"}, c.config.Topology.Table().Followers())
	return c, follower
}

// spread makes the first attempt of a read that takes so long.
func spread(t *testing.T, c *Client, takes string) routing.Outcome {
	t.Helper()
	return first(t, c, routing.Spread, takes)
}

// first is spread for any class.
func first(t *testing.T, c *Client, class routing.Class, takes string) routing.Outcome {
	t.Helper()
	a := c.begin(t.Context(), &Call{Class: class, Request: []byte(takes)})
	_, outcome := a.try(c.config.Topology.Table())
	return outcome
}

// A follower that answers others meanwhile is not left for a read that takes long there; one that answers nothing is.
func TestALongReadStaysWithItsFollower(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, _ := followed(t)
		long := make(chan routing.Outcome, 1)
		go func() { long <- spread(t, c, "3s") }()
		synctest.Wait()
		require.Equal(t, routing.Answered, spread(t, c, "1ms"))
		require.Equal(t, routing.Answered, <-long)
		require.False(t, c.lag.lagging("follower"))

		require.Equal(t, routing.Lost, spread(t, c, "3s"), "it has answered nothing since")
		require.True(t, c.lag.lagging("follower"))
	})
}

// A follower that answers serializable reads may be cut off from the leader, without which it answers no other. Nor does a small read that takes
// long there stay for them: it is not at work.
func TestSerializableAnswersKeepNoSmallRead(t *testing.T) {
	for _, class := range []routing.Class{routing.Spread, routing.Serializable} {
		simtime.Test(t, func(t *testing.T) {
			c, _ := followed(t)
			long := make(chan routing.Outcome, 1)
			go func() { long <- first(t, c, class, "3s") }()
			synctest.Wait()
			require.Equal(t, routing.Answered, first(t, c, routing.Serializable, "1ms"))
			require.Equal(t, routing.Lost, <-long)
			require.True(t, c.lag.lagging("follower"))
		})
	}
}

// A follower that hangs after it has answered others is left when it is found lost, with time to ask the leader.
func TestALongReadLeavesALostFollower(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, follower := followed(t)
		began := time.Now()
		long := make(chan routing.Outcome, 1)
		go func() { long <- spread(t, c, "3s") }()
		synctest.Wait()
		require.Equal(t, routing.Answered, spread(t, c, "1ms"))
		follower.hangs.Store(true)
		require.Equal(t, routing.Lost, <-long)
		require.Less(t, time.Since(began), 5*time.Second)
	})
}

// A member that kept a serializable read waiting in vain gets none for a while: the next one is answered at once elsewhere.
func TestSerializableReadsSpareALaggard(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, follower := followed(t)
		c.nodes.Store("leader", &member{id: 1})
		follower.hangs.Store(true)
		for _, longest := range []time.Duration{hungAfter + routing.BackoffLongest, 10 * time.Millisecond} {
			began := time.Now()
			_, err := c.Do(t.Context(), &Call{Class: routing.Serializable, Request: []byte("1ms")})
			require.NoError(t, err)
			require.LessOrEqual(t, time.Since(began), longest)
		}
	})
}

// One that may be large takes that long anywhere, and is no sign of a laggard.
func TestALongSerializableReadMakesNoLaggard(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, _ := followed(t)
		c.nodes.Store("leader", &member{id: 1})
		_, err := c.Do(t.Context(), &Call{Class: routing.Serializable, Large: true, Request: []byte("3s")})
		require.NoError(t, err)
		require.False(t, c.lag.lagging("follower"))
	})
}

// A long serializable read is not retried elsewhere while its member answers other reads, unless
// their revision is below the one it needs: it might then wait for that revision in vain.
func TestALongSerializableReadStaysWithItsMember(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, _ := followed(t)
		c.nodes.Store("leader", &member{id: 1})
		for revision, takes := range []time.Duration{3 * time.Second, hungAfter + routing.BackoffShortest + 3*time.Second} {
			began := time.Now()
			read := func(takes string, revision int) error {
				_, err := c.Do(t.Context(), &Call{Class: routing.Serializable, Large: true, Request: []byte(takes), MinRevision: int64(revision)})
				return err
			}
			long := make(chan error, 1)
			go func() { long <- read("3s", revision) }()
			time.Sleep(time.Second)
			require.NoError(t, read("1ms", 0))
			require.NoError(t, <-long)
			require.Equal(t, takes, time.Since(began))
		}
	})
}
