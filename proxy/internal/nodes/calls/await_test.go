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
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/simtime"
)

func newClient() *Client {
	return New(Config{Timeout: 5 * time.Second, Topology: topology.New(topology.Config{Log: slog.New(slog.DiscardHandler)})})
}

// await makes a call's first attempt at a silent node and returns its outcome and duration.
func await(ctx context.Context, c *Client, class routing.Class, table *routing.Table) (routing.Outcome, time.Duration) {
	a := c.begin(ctx, &Call{Class: class})
	a.count = 1
	_, outcome := a.await(newWaiter(), &own{}, 0, "own", table)
	return outcome, time.Since(a.began)
}

// A node that does not answer is left, also the one of this process: a serializable read may ask another, and any call ends in time.
func TestAwaitEnds(t *testing.T) {
	for class, want := range map[routing.Class]struct {
		outcome routing.Outcome
		after   time.Duration
	}{
		routing.Serializable: {routing.Lost, hungAfter},
		routing.Linearizable: {expired, 5 * time.Second},
		routing.Write:        {expired, 5 * time.Second},
	} {
		simtime.Test(t, func(t *testing.T) {
			c := newClient()
			for _, pause := range []time.Duration{0, 25 * time.Millisecond, time.Second} {
				time.Sleep(pause)
				outcome, after := await(t.Context(), c, class, c.config.Topology.Table())
				require.Equal(t, want.outcome, outcome)
				require.GreaterOrEqual(t, after, want.after)
				require.LessOrEqual(t, after, want.after)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			outcome, after := await(ctx, c, class, c.config.Topology.Table())
			require.Equal(t, expired, outcome)
			require.LessOrEqual(t, after, time.Second)
		})
	}
}

// A call whose node cannot answer it any more hears of it at once, also if that was before it began to wait.
func TestAwaitFollowsTheTopology(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c := newClient()
		before := c.config.Topology.Table()
		go func() {
			time.Sleep(25 * time.Millisecond)
			c.config.Topology.Viewed(&feedv1.View{Epoch: 1})
		}()
		outcome, after := await(t.Context(), c, routing.Linearizable, before)
		require.Equal(t, routing.Lost, outcome)
		require.Equal(t, 25*time.Millisecond, after)
		require.NotSame(t, before, c.config.Topology.Table())
		outcome, after = await(t.Context(), c, routing.Linearizable, before)
		require.Equal(t, routing.Lost, outcome)
		require.Zero(t, after)
	})
}

// A write waits briefly for a deposed leader to report its outcome.
func TestAWriteWaitsForADeposedLeader(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c := newClient()
		before := c.config.Topology.Table()
		c.config.Topology.Viewed(&feedv1.View{Epoch: 1})
		outcome, after := await(t.Context(), c, routing.Write, before)
		require.Equal(t, routing.Lost, outcome)
		require.GreaterOrEqual(t, after, settledAfter)
		require.LessOrEqual(t, after, settledAfter)

		w, answer := newWaiter(), &consensusv1.Answer{NotProposed: true}
		time.AfterFunc(settledAfter/2, func() { w.Done(answer, nil) })
		a := c.begin(t.Context(), &Call{Class: routing.Write})
		r, outcome := a.await(w, &own{}, 0, "own", before)
		require.Equal(t, routing.Answered, outcome)
		require.Same(t, answer, r.answer)
	})
}

// A waiter that is used again has nothing of the call before in it, whether the outcome came before a change of the topology or after it.
func TestAwaitLeavesNothingBehind(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c := newClient()
		w, answer := newWaiter(), &consensusv1.Answer{}
		for epoch := range uint64(100) {
			a := c.begin(t.Context(), &Call{Class: routing.Member}) // any topology will do
			go func() {
				time.Sleep(time.Millisecond)
				c.config.Topology.Viewed(&feedv1.View{Epoch: epoch + 1})
			}()
			go func() {
				time.Sleep(time.Millisecond)
				w.Done(answer, nil)
			}()
			r, outcome := a.await(w, &own{}, 0, "", c.config.Topology.Table())
			require.Equal(t, routing.Answered, outcome)
			require.Same(t, answer, r.answer)
			require.Empty(t, w.done)
		}
	})
}

// A call that may take any time ends soon all the same where no node takes it.
func TestTimeoutIsForWork(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c := newClient()
		c.config.Timeout = 7 * time.Second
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
	simtime.Test(t, func(t *testing.T) {
		c, voters := voted(t)
		c.nodes.Store("old", &restarted{after: c.config.Timeout + time.Second})
		voters["old"].report(1, 1)
		_, err := c.Do(t.Context(), &Call{Class: routing.Linearizable, Large: true, NoServerTimeout: true})
		require.NoError(t, err)
	})
}
