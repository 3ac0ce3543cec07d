package calls

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func newClient() *Client {
	return New(Config{Topology: topology.New(topology.Config{Log: slog.New(slog.DiscardHandler)})})
}

// attempt makes one attempt at the node "own", which no table lists, and returns its outcome and duration.
func attempt(ctx context.Context, c *Client, call *Call, table *routing.Table) (routing.Outcome, time.Duration) {
	a := c.begin(ctx, call)
	_, outcome := a.ask(routing.Candidate{Endpoint: "own", HedgeAfter: time.Second}, table)
	return outcome, time.Since(a.began)
}

// A call that has nowhere else to go ends in time.
func TestAwaitEnds(t *testing.T) {
	for _, class := range []routing.Class{routing.Serializable, routing.Linearizable, routing.Write} {
		testutil.Simulate(t, func(t *testing.T) {
			c := newClient()
			silent(c, "own")
			for _, pause := range []time.Duration{0, 25 * time.Millisecond, time.Second} {
				time.Sleep(pause)
				outcome, after := attempt(t.Context(), c, &Call{Class: class, Request: []byte("0s")}, c.config.Topology.Table())
				require.Equal(t, expired, outcome)
				require.Equal(t, c.timeout(), after)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			outcome, after := attempt(ctx, c, &Call{Class: class, Request: []byte("0s")}, c.config.Topology.Table())
			require.Equal(t, expired, outcome)
			require.Equal(t, time.Second, after)
		})
	}
}

// A call whose node cannot answer it any more hears of it at once, also if that was before it began to wait.
func TestAwaitFollowsTheTopology(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, call := newClient(), &Call{Class: routing.Linearizable, Request: []byte("0s")}
		silent(c, "own")
		before := c.config.Topology.Table()
		time.AfterFunc(25*time.Millisecond, func() { c.config.Topology.ObserveLeaseMembership(&feedv1.View{Epoch: 1}) })
		outcome, after := attempt(t.Context(), c, call, before)
		require.Equal(t, routing.Lost, outcome)
		require.Equal(t, 25*time.Millisecond, after)
		require.NotSame(t, before, c.config.Topology.Table())
		outcome, after = attempt(t.Context(), c, call, before)
		require.Equal(t, routing.Lost, outcome)
		require.Zero(t, after)
	})
}

// A write waits for one election timeout for a deposed leader to report its outcome.
func TestAWriteWaitsForADeposedLeader(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newClient()
		c.nodes.Store("own", &member{})
		before := c.config.Topology.Table()
		c.config.Topology.ObserveLeaseMembership(&feedv1.View{Epoch: 1})
		outcome, after := attempt(t.Context(), c, &Call{Class: routing.Write, Request: []byte("2s")}, before)
		require.Equal(t, routing.Lost, outcome)
		require.Equal(t, time.Second, after)
		outcome, _ = attempt(t.Context(), c, &Call{Class: routing.Write, Request: []byte("500ms")}, before)
		require.Equal(t, routing.Answered, outcome)
	})
}

// A late result of one call never reaches the next.
func TestAnAbandonedRoundIsNotReused(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newClient()
		c.nodes.Store("own", &member{})
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			outcome, _ := attempt(ctx, c, &Call{Class: routing.Member, Request: []byte("2ms")}, c.config.Topology.Table())
			cancel()
			require.Equal(t, expired, outcome)
			outcome, after := attempt(t.Context(), c, &Call{Class: routing.Member, Request: []byte("5ms")}, c.config.Topology.Table())
			require.Equal(t, routing.Answered, outcome)
			require.Equal(t, 5*time.Millisecond, after)
		}
	})
}

// Without a leader, the quorum counts as lost after three election timeouts, or once a call has waited for two.
func TestTheQuorumIsLostAndFound(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		silent(c, "old")
		waits := func() time.Duration {
			began := time.Now()
			_, err := c.DoWithQuorum(t.Context(), &Call{Class: routing.Linearizable, Request: []byte("0s")})
			require.ErrorIs(t, err, ErrQuorumLost)
			return time.Since(began)
		}
		for range 2 {
			voters["old"].report(1, 1)
			lost := c.config.Topology.QuorumLost()
			time.AfterFunc(500*time.Millisecond, func() { voters["old"].reports <- voters["old"].topology(1, 0) })
			require.Equal(t, 2*time.Second, waits())
			select {
			case <-lost:
				require.Fail(t, "too early")
			default:
			}
			require.Equal(t, 1500*time.Millisecond, waits())
			<-lost
			require.Zero(t, waits())
		}
	})
}

// A call that may take any time ends soon all the same where no node takes it.
func TestTimeoutIsForWork(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newClient()
		began := time.Now()
		_, err := c.Do(t.Context(), &Call{Class: routing.Write, NoServerTimeout: true})
		require.Equal(t, codes.DeadlineExceeded, status.Code(err))
		require.Equal(t, 7*time.Second, time.Since(began))
	})
}

// restarted is a node that ends while it is at work for the first call, and answers the next one.
type restarted struct {
	member
	after time.Duration
	calls atomic.Int32
}

func (r *restarted) transport(bool) (transport, error) { return r, nil }

func (r *restarted) Go(_ *consensusv1.Call, _ int, waiter batch.Waiter[*consensusv1.Answer]) (uint64, error) {
	if r.calls.Add(1) == 1 {
		time.AfterFunc(r.after, func() { waiter.Done(nil, batch.ErrLost) })
	} else {
		waiter.Done(&consensusv1.Answer{}, nil)
	}
	return 0, nil
}

// A read that a node has worked for longer than others may last is made again when the node ends.
func TestALongReadIsMadeAgainWhenItsNodeEnds(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		c.nodes.Store("old", &restarted{after: c.timeout() + time.Second})
		voters["old"].report(1, 1)
		_, err := c.Do(t.Context(), &Call{Class: routing.Linearizable, Large: true, NoServerTimeout: true})
		require.NoError(t, err)
	})
}
