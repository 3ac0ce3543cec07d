package calls

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// member is a node that takes as long for a call as its request says, and says who leads until it hangs.
type member struct {
	consensusv1.UnimplementedConsensusServer
	id     uint64
	leader atomic.Uint64
	// elections is the number of terms after the first that it has seen.
	elections atomic.Uint64
	hangs     atomic.Bool
	// refuses makes it refuse calls, as a member does that lags.
	refuses atomic.Bool
	// got and cancelled count the calls.
	got, cancelled atomic.Int32
}

func (m *member) Join(stream consensusv1.Consensus_JoinServer) error {
	for !m.hangs.Load() {
		if err := stream.Send(&consensusv1.Topology{
			Release: version.Holdfast, ClusterId: 1, MemberId: m.id,
			Term: 1 + m.elections.Load(), Leader: m.leader.Load(), Busy: true,
			Members: []*consensusv1.Member{
				{Id: 1, PeerUrls: []string{"leader"}}, {Id: 2, PeerUrls: []string{"follower"}},
			},
		}); err != nil {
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
func (m *member) queue() *admissionQueue            { return newAdmissionQueue() }
func (m *member) Close()                            {}
func (m *member) Cancel(uint64) bool                { m.cancelled.Add(1); return true }
func (m *member) Withdraw(uint64) bool              { return true }

func (m *member) Go(call *consensusv1.Call, _ int, waiter batch.Waiter[*consensusv1.Answer]) (uint64, error) {
	m.got.Add(1)
	takes, err := time.ParseDuration(string(call.GetRequest()))
	time.AfterFunc(takes, func() {
		if !m.hangs.Load() {
			waiter.Done(&consensusv1.Answer{Id: m.id, NotProposed: m.refuses.Load()}, nil)
		}
	})
	return 0, err
}

type directConn struct{ *inprocess.Conn }

func (c directConn) Close() error { c.Conn.Close(); return nil }

// followed makes a client of a leader and one follower. The leader does not say that it leads, and is busy, so reads of
// keys go to the follower first.
func followed(t *testing.T) (c *Client, leader, follower *member) {
	t.Helper()
	leader, follower = &member{id: 1}, &member{id: 2}
	follower.leader.Store(1)
	dial := func(endpoint string) (cluster.Conn, error) {
		conn := inprocess.New(endpoint)
		consensusv1.RegisterConsensusServer(conn, map[string]*member{"leader": leader, "follower": follower}[endpoint])
		return directConn{conn}, nil
	}
	nodes := topology.New(topology.Config{Endpoints: []string{"leader", "follower"}, Dial: dial, Log: slog.New(slog.DiscardHandler)})
	pool := nodes.Pool()
	c = New(Config{Pool: pool, Topology: nodes})
	c.nodes.Store("leader", leader)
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
	return c, leader, follower
}

var readClasses = []routing.Class{routing.Linearizable, routing.Serializable}

// read returns which member answered a read that takes so long at either, and after what time.
func read(t *testing.T, c *Client, call Call, takes string) string {
	t.Helper()
	call.Request, call.Large, call.NoServerTimeout = []byte(takes), call.Work == routing.Range, true
	began := time.Now()
	answer, err := c.Do(t.Context(), &call)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint([]string{"none", "leader", "follower"}[answer.GetId()], " ", time.Since(began))
}

// start is read in the background.
func start(t *testing.T, c *Client, call Call, takes string) <-chan string {
	t.Helper()
	done := make(chan string, 1)
	go func() { done <- read(t, c, call, takes) }()
	synctest.Wait()
	return done
}

// silent is a member that stays joined and answers no call.
func silent(c *Client, endpoint string) *member {
	m := &member{}
	m.hangs.Store(true)
	c.nodes.Store(endpoint, m)
	return m
}

func TestAMemberThatWasOvertakenIsSpared(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, _, _ := followed(t)
		follower, call := silent(c, "follower"), Call{Class: routing.Linearizable, Work: routing.Key}
		require.Equal(t, "leader 2.001s", read(t, c, call, "1ms"))
		require.EqualValues(t, 1, follower.cancelled.Load())
		require.Equal(t, "leader 1ms", read(t, c, call, "1ms"))
		time.Sleep(11 * time.Second)
		require.Equal(t, "leader 2.001s", read(t, c, call, "1ms"), "it gets another chance")
	})
}

// The first member keeps its head start, and a read that takes long anywhere says nothing about it.
func TestAHedgeDoesNotRestartTheRead(t *testing.T) {
	for _, class := range readClasses {
		testutil.Simulate(t, func(t *testing.T) {
			c, leader, _ := followed(t)
			require.Equal(t, "follower 3s", read(t, c, Call{Class: class, Work: routing.Range}, "3s"))
			require.EqualValues(t, 1, leader.got.Load())
			require.EqualValues(t, 1, leader.cancelled.Load())
			require.False(t, c.config.Topology.Table().Node("follower").Overtaken)
		})
	}
}

// A member that answers other reads is at work on a long one, if those had its requirements: it could otherwise be cut
// off from the leader, or wait for a revision in vain. No read of one key is long.
func TestALongReadStaysWithAMemberAtWork(t *testing.T) {
	for _, test := range []struct {
		long   Call
		other  routing.Class
		hedges int32
	}{
		{Call{Class: routing.Linearizable, Work: routing.Range}, routing.Linearizable, 0},
		{Call{Class: routing.Serializable, Work: routing.Range}, routing.Serializable, 0},
		{Call{Class: routing.Linearizable, Work: routing.Range}, routing.Serializable, 1},
		{Call{Class: routing.Serializable, Work: routing.Range, MinRevision: 1}, routing.Serializable, 1},
		{Call{Class: routing.Serializable, Work: routing.Key}, routing.Serializable, 1},
	} {
		testutil.Simulate(t, func(t *testing.T) {
			c, leader, _ := followed(t)
			long := start(t, c, test.long, "3s")
			require.Equal(t, "follower 1ms", read(t, c, Call{Class: test.other, Work: routing.Key}, "1ms"))
			require.Equal(t, "follower 3s", <-long)
			require.Equal(t, test.hedges, leader.got.Load(), "%+v", test)
		})
	}
}

// A follower that hangs after it has answered others is left when it is found lost.
func TestALongReadLeavesALostFollower(t *testing.T) {
	for _, class := range readClasses {
		testutil.Simulate(t, func(t *testing.T) {
			c, leader, follower := followed(t)
			long := start(t, c, Call{Class: class, Work: routing.Range}, "3s")
			require.Equal(t, "follower 1ms", read(t, c, Call{Class: class, Work: routing.Key}, "1ms"))
			follower.hangs.Store(true)
			leader.leader.Store(1)
			require.Regexp(t, `^leader [56]`, <-long)
		})
	}
}

func TestABarrierSoonGoesToEveryVoter(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, _, _ := followed(t)
		require.Equal(t, "leader 1ms", read(t, c, Call{Class: routing.Linearizable, Work: routing.Barrier}, "1ms"))
		silent(c, "leader")
		require.Equal(t, "follower 101ms", read(t, c, Call{Class: routing.Linearizable, Work: routing.Barrier}, "1ms"))
		require.False(t, c.config.Topology.Table().Node("leader").Overtaken)
	})
}

// A member that cannot send to the leader accepts reads and answers none. A read that waits there must still
// reach the members that were of no use when it first asked them.
func TestAHedgeReturnsToAMemberThatHasRecovered(t *testing.T) {
	for name, fail := range map[string]func(follower *member, fails bool){
		"it refused the read": func(m *member, fails bool) { m.refuses.Store(fails) },
		"it had lost the leader": func(m *member, fails bool) {
			m.leader.Store(map[bool]uint64{false: 1}[fails])
		},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				c, leader, follower := followed(t)
				leader.leader.Store(1)
				silent(c, "leader")
				barrier := start(t, c, Call{Class: routing.Linearizable, Work: routing.Barrier}, "1.5s")
				fail(follower, true)
				time.Sleep(time.Minute)
				fail(follower, false)
				select {
				case result := <-barrier:
					require.Regexp(t, `^follower 1m`, result)
				case <-time.After(5 * time.Second):
					require.Fail(t, "the read still waits for the silent member")
				}
			})
		})
	}
}
