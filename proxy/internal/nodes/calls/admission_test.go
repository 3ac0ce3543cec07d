package calls

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// crowded is a node that has capacity for so many calls, and answers them at once.
type crowded struct {
	member
	admission *admissionQueue

	mu       sync.Mutex
	capacity int
	taken    []string
}

func newCrowded() *crowded { return &crowded{admission: newAdmissionQueue()} }

func (c *crowded) transport(bool) (transport, error) { return c, nil }
func (c *crowded) queue() *admissionQueue            { return c.admission }

func (c *crowded) Go(call *consensusv1.Call, _ int, waiter batch.Waiter[*consensusv1.Answer]) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.capacity == 0 {
		return 0, batch.ErrFull
	}
	c.capacity--
	c.taken = append(c.taken, string(call.GetRequest()[:1]))
	waiter.Done(&consensusv1.Answer{}, nil)
	return 0, nil
}

func (c *crowded) free(capacity int) {
	c.mu.Lock()
	c.capacity += capacity
	c.mu.Unlock()
	synctest.Sleep(capacityPoll)
}

// write begins a write of a mebibyte that the node knows by its name.
func write(ctx context.Context, c *Client, name string) <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := c.Do(ctx, &Call{Class: routing.Write, Request: append([]byte(name), make([]byte, 1<<20)...)})
		ended <- err
	}()
	synctest.Wait()
	return ended
}

// Writes that find no capacity wait for it for half of their time, and get it in the order in which they came.
func TestWritesWaitForCapacityInOrder(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		node := newCrowded()
		c.nodes.Store("old", node)
		voters["old"].report(1, 1)
		ctx, leave := context.WithCancel(t.Context())
		a, b, gone := write(t.Context(), c, "a"), write(t.Context(), c, "b"), write(ctx, c, "x")
		time.Sleep(3 * time.Second)
		d := write(t.Context(), c, "d")
		leave()
		require.Error(t, <-gone)
		node.free(1)
		e := write(t.Context(), c, "e")
		require.NoError(t, <-a)
		node.free(2)
		require.NoError(t, <-b)
		require.NoError(t, <-d)
		require.Equal(t, []string{"a", "b", "d"}, node.taken)
		began := time.Now()
		require.Equal(t, memory.ErrRefused, <-e)
		require.InDelta(t, c.timeout()/2, time.Since(began), float64(2*capacityPoll))
	})
}

// Who waits for capacity at a leader that was deposed goes to the next one.
func TestNoCallWaitsForCapacityAtADeposedLeader(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		before, after := newCrowded(), newCrowded()
		c.nodes.Store("old", before)
		c.nodes.Store("new", after)
		voters["old"].report(1, 1)
		voters["new"].report(1, 1)
		a, b := write(t.Context(), c, "a"), write(t.Context(), c, "b")
		after.free(2)
		voters["new"].report(2, 2)
		after.free(0)
		require.Empty(t, before.taken)
		require.ElementsMatch(t, []string{"a", "b"}, after.taken)
		require.NoError(t, <-a)
		require.NoError(t, <-b)
	})
}

// packed is a node whose queue of writes is full for so many calls.
type packed struct {
	crowded
	refuses atomic.Int64
}

func (p *packed) transport(bool) (transport, error) { return p, nil }

func (p *packed) Go(call *consensusv1.Call, bytes int, waiter batch.Waiter[*consensusv1.Answer]) (uint64, error) {
	if p.refuses.Add(-1) < 0 {
		return p.crowded.Go(call, bytes, waiter)
	}
	waiter.Done(&consensusv1.Answer{NotProposed: true, Code: uint32(codes.ResourceExhausted), Message: "etcdserver: too many requests"}, nil)
	return 0, nil
}

// A write that the leader had no capacity for, and surely did not propose, waits too. It is carried out once.
func TestWritesWaitForCapacityInTheLeadersQueue(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		node := &packed{}
		node.admission, node.capacity = newAdmissionQueue(), 10
		node.refuses.Store(10)
		c.nodes.Store("old", node)
		voters["old"].report(1, 1)
		require.NoError(t, <-write(t.Context(), c, "a"))
		require.Equal(t, []string{"a"}, node.taken)
		node.refuses.Store(1000)
		began := time.Now()
		require.Equal(t, memory.ErrRefused, <-write(t.Context(), c, "b"))
		require.Equal(t, c.timeout()/2, time.Since(began))
		require.Equal(t, []string{"a"}, node.taken)
	})
}

// Large writes that the leader refuses are not sent again and again, whole, by everybody who waits: one at a time asks for capacity.
func TestOneWriteAtATimeAsksAFullLeader(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		const writers, refuses = 90, 1000
		node := &packed{}
		node.admission, node.capacity = newAdmissionQueue(), writers
		node.refuses.Store(refuses)
		c.nodes.Store("old", node)
		voters["old"].report(1, 1)
		var ended []<-chan error
		for range writers {
			ended = append(ended, write(t.Context(), c, "a"))
		}
		synctest.Sleep(time.Second)
		require.LessOrEqual(t, refuses-node.refuses.Swap(0), int64(writers+11))
		began := time.Now()
		for _, e := range ended {
			require.NoError(t, <-e)
		}
		require.LessOrEqual(t, time.Since(began), 100*time.Millisecond)
	})
}

// What waits in line is held here whole, so there is a bound to it: who comes later is refused at once.
func TestAdmissionQueueIsBounded(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		node := newCrowded()
		c.nodes.Store("old", node)
		voters["old"].report(1, 1)
		request := make([]byte, 1<<20-callOverhead)
		const waits, more = waitingBytesMax >> 20, 10
		ended := make(chan error, waits+more)
		for range waits + more {
			go func() {
				_, err := c.Do(t.Context(), &Call{Class: routing.Write, Request: request})
				ended <- err
			}()
		}
		synctest.Wait()
		require.Len(t, ended, more)
		for range more {
			require.Equal(t, memory.ErrRefused, <-ended)
		}
		node.free(waits + 1)
		for range waits {
			require.NoError(t, <-ended)
		}
		require.NoError(t, <-write(t.Context(), c, "a"))
	})
}

// slow is a node that carries out one write after the other, also those that nobody waits for any more, although their capacity is free again.
type slow struct {
	member
	admission *admissionQueue
	work      chan func()

	mu      sync.Mutex
	lastID  uint64
	waiting map[uint64]batch.Waiter[*consensusv1.Answer]
}

func (s *slow) transport(bool) (transport, error) { return s, nil }
func (s *slow) queue() *admissionQueue            { return s.admission }

func (s *slow) Go(_ *consensusv1.Call, _ int, waiter batch.Waiter[*consensusv1.Answer]) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) == 32 {
		return 0, batch.ErrFull
	}
	s.lastID++
	id := s.lastID
	s.waiting[id] = waiter
	s.work <- func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if waiter := s.waiting[id]; waiter != nil {
			delete(s.waiting, id)
			waiter.Done(&consensusv1.Answer{}, nil)
		}
	}
	return id, nil
}

func (s *slow) Cancel(id uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.waiting, id)
	return true
}

// More writers than a node can serve in time get what it can do, and not time-outs for writes that it carries out too late.
func TestTooManyWritersGetWhatTheNodeCanDo(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		const takes, lasts = 100 * time.Millisecond, 30 * time.Second
		node := &slow{admission: newAdmissionQueue(), work: make(chan func(), 1000), waiting: map[uint64]batch.Waiter[*consensusv1.Answer]{}}
		c.nodes.Store("old", node)
		voters["old"].report(1, 1)
		ctx, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		var written atomic.Int64
		for range 100 {
			writers.Go(func() {
				for ctx.Err() == nil {
					if _, err := c.Do(ctx, &Call{Class: routing.Write, Request: make([]byte, 1<<20)}); err == nil {
						written.Add(1)
					}
				}
			})
		}
		for range int(lasts / takes) {
			time.Sleep(takes)
			(<-node.work)()
		}
		stop()
		writers.Wait()
		require.InDelta(t, int(lasts/takes), written.Load(), 10)
	})
}

// A transaction that only reads goes the way of writes and may take any time there. Writes that wait for capacity do not wait for its end.
func TestALongTransactionHoldsUpNoWrites(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		node := &slow{admission: newAdmissionQueue(), work: make(chan func(), 2), waiting: map[uint64]batch.Waiter[*consensusv1.Answer]{}}
		node.admission.refused.Store(true)
		c.nodes.Store("old", node)
		voters["old"].report(1, 1)
		read := make(chan error, 1)
		go func() {
			_, err := c.Do(t.Context(), &Call{Class: routing.Write, NoServerTimeout: true, Request: make([]byte, 2<<10)})
			read <- err
		}()
		synctest.Wait()
		answer := <-node.work
		written := write(t.Context(), c, "a")
		require.Len(t, node.work, 1)
		(<-node.work)()
		require.NoError(t, <-written)
		time.Sleep(time.Minute)
		answer()
		require.NoError(t, <-read)
	})
}
