package propose_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func put(bytes int) *journalv1.Command {
	return &journalv1.Command{Command: &journalv1.Command_Put{Put: make([]byte, bytes)}}
}

// urgentCommands are all that pass ordinary writes.
func urgentCommands() map[string]*journalv1.Command {
	return map[string]*journalv1.Command{
		"grant":      {Command: &journalv1.Command_LeaseGrant{LeaseGrant: []byte{1}}},
		"revoke":     {Command: &journalv1.Command_LeaseRevoke{LeaseRevoke: []byte{1}}},
		"expire":     {Command: &journalv1.Command_LeaseExpire{LeaseExpire: &journalv1.LeaseExpire{}}},
		"checkpoint": {Command: &journalv1.Command_LeaseCheckpoint{LeaseCheckpoint: &journalv1.LeaseCheckpoints{}}},
		"view":       {Command: &journalv1.Command_ViewChange{ViewChange: &journalv1.ViewChange{}}},
	}
}

func (r *raft) bytes() (sum int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, entry := range r.entries {
		sum += entry.SizeVT()
	}
	return sum
}

// kinds writes each entry as letters: p for a put, u for an urgent command.
func (r *raft) kinds() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var kinds []string
	for _, entry := range r.entries {
		var kind strings.Builder
		for _, command := range entry.GetCommands() {
			if _, ok := command.GetCommand().(*journalv1.Command_Put); ok {
				kind.WriteByte('p')
			} else {
				kind.WriteByte('u')
			}
		}
		kinds = append(kinds, kind.String())
	}
	return kinds
}

// Puts that nobody answers fill what may be in flight and then the queue, and are refused as too many requests. What leases need
// is taken and proposed all the same.
func TestLeaseWorkPassesPutsThatAreStuck(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r := &raft{}
		packer, submit, outcomes, cancel := start(t, r)
		defer cancel()
		for range propose.InFlightBytesMax/propose.PackBytesMax + 10 {
			submit(propose.PackBytesMax, false)
			synctest.Wait()
		}
		require.Empty(t, outcomes())
		require.GreaterOrEqual(t, r.bytes(), propose.InFlightBytesMax)
		require.Less(t, r.bytes(), propose.InFlightBytesMax+2*propose.PackBytesMax, "the rest waits")
		for range propose.QueueBytesMax / propose.PackBytesMax {
			submit(propose.PackBytesMax, false)
		}
		refused := outcomes()
		require.NotEmpty(t, refused, "the queue is full")
		for _, o := range refused {
			require.True(t, o.NotProposed)
			require.ErrorIs(t, o.Err, rpctypes.ErrGRPCRequestTooManyRequests)
		}

		for name, command := range urgentCommands() {
			before := len(r.sizes())
			done := make(chan propose.Outcome, 1)
			packer.Submit(propose.Write{Command: command, Done: func(o propose.Outcome) { done <- o }})
			synctest.Wait()
			require.Len(t, r.sizes(), before+1, "%s is proposed at once", name)
			packer.Resolve(apply.Outcome{ID: command.GetId()})
			require.NoError(t, (<-done).Err, name)
		}

		// Each answer makes room for what waits.
		before := len(r.sizes())
		packer.Resolve(apply.Outcome{ID: r.ids(0)[0]})
		packer.Resolve(apply.Outcome{ID: r.ids(1)[0]})
		synctest.Wait()
		require.Greater(t, len(r.sizes()), before)
	})
}

func always() bool { return true }

// While the disk is behind puts wait, and are not refused. What leases need does not add much to it.
func TestPutsWaitForTheDisk(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r, began := &raft{}, time.Now()
		var full atomic.Bool
		full.Store(true)
		packer := propose.New(propose.Config{
			Raft: r, FirstID: 1 << 32, Timeout: timeout, Now: func() time.Duration { return time.Since(began) },
			Full: full.Load,
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = packer.Run(ctx) }()
		outcomes := make(chan propose.Outcome, 2)
		for _, command := range []*journalv1.Command{
			{Command: &journalv1.Command_Put{}}, {Command: &journalv1.Command_LeaseRevoke{}},
		} {
			packer.Submit(propose.Write{Command: command, Done: func(o propose.Outcome) { outcomes <- o }})
		}
		synctest.Wait()
		require.Equal(t, []int{1}, r.sizes(), "the revoke alone")
		full.Store(false)
		packer.Resume()
		synctest.Wait()
		require.Equal(t, []int{1, 1}, r.sizes())
		require.Empty(t, outcomes)
	})
}

// Nor is it proposed without end while nothing is applied: raft keeps silent once too many entries wait for that.
func TestEntriesInFlightAreBounded(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r, began := &raft{}, time.Now()
		packer := propose.New(propose.Config{
			Raft: r, FirstID: 1 << 32, Timeout: timeout, Now: func() time.Duration { return time.Since(began) },
			Full: always,
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = packer.Run(ctx) }()
		submit := func(c *journalv1.Command) { packer.Submit(propose.Write{Command: c, Done: func(propose.Outcome) {}}) }
		submit(put(1))
		for range 2000 {
			submit(&journalv1.Command{Command: &journalv1.Command_LeaseGrant{}})
			synctest.Wait()
		}
		require.Len(t, r.sizes(), propose.PacksInFlightMax)
		packer.Resolve(apply.Outcome{ID: r.ids(0)[0]})
		synctest.Wait()
		require.Equal(t, 2000-propose.PacksInFlightMax, r.sizes()[propose.PacksInFlightMax], "those that waited share the next one")
	})
}

// What is in flight holds up nothing once another node leads: what waits, for whatever reason, is refused at once, and may be sent there.
func TestNothingWaitsWhereAnotherNodeLeads(t *testing.T) {
	for name, inFlight := range map[string]struct {
		packs, bytes int
		full         bool
	}{
		"an entry that is not full": {propose.PacksInFlight, 1, false},
		"entries":                   {propose.PacksInFlightMax, 1, false},
		"bytes":                     {propose.InFlightBytesMax / propose.PackBytesMax, propose.PackBytesMax, false},
		"the disk":                  {0, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				r, began := &raft{}, time.Now()
				var leads atomic.Bool
				leads.Store(true)
				packer := propose.New(propose.Config{
					Raft: r, FirstID: 1 << 32, Timeout: timeout, Now: func() time.Duration { return time.Since(began) },
					Full: func() bool { return inFlight.full }, Follows: func() bool { return !leads.Load() },
				})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go func() { _ = packer.Run(ctx) }()
				for range inFlight.packs {
					packer.Submit(propose.Write{Command: put(inFlight.bytes), Exclusive: true, Done: func(propose.Outcome) {}})
				}
				outcomes := make(chan propose.Outcome, 1)
				packer.Submit(propose.Write{Command: put(1), Done: func(o propose.Outcome) { outcomes <- o }})
				synctest.Wait()
				require.Len(t, r.sizes(), inFlight.packs, "it waits")

				r.mu.Lock()
				r.err = propose.ErrElsewhere
				r.mu.Unlock()
				leads.Store(false)
				packer.Resume()
				synctest.Wait()
				require.Len(t, outcomes, 1)
				o := <-outcomes
				require.True(t, o.NotProposed)
				require.ErrorIs(t, o.Err, propose.ErrElsewhere)
			})
		})
	}
}

// queueAll queues before the packer runs, so that all waits at once, and gives what it made of it.
func queueAll(t *testing.T, r *raft, writes ...propose.Write) []string {
	t.Helper()
	began := time.Now()
	packer := propose.New(propose.Config{Raft: r, FirstID: 1 << 32, Timeout: timeout, Now: func() time.Duration { return time.Since(began) }})
	for _, w := range writes {
		w.Done = func(propose.Outcome) {}
		packer.Submit(w)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { _ = packer.Run(ctx) }()
	synctest.Wait()
	return r.kinds()
}

// Urgent writes that go alone come first, and every fourth entry is for the others however many there are.
func TestUrgentWritesStarveNobody(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		var writes []propose.Write
		for range 4 {
			writes = append(writes, propose.Write{Command: put(propose.PackBytesMax - 200)})
		}
		for range 20 {
			writes = append(writes, propose.Write{Command: urgentCommands()["expire"], Exclusive: true})
		}
		kinds := queueAll(t, &raft{}, writes...)
		require.Equal(t, "u u u p u u u p u u u p u u u p", strings.Join(kinds[:16], " "))
	})
}

// One entry takes both kinds; the urgent ones leave half of it.
func TestUrgentWritesShareAnEntry(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		const size, count = 2 << 10, 200
		var writes []propose.Write
		for range count {
			writes = append(writes, propose.Write{Command: put(size)})
		}
		for range count {
			revoke := &journalv1.Command{Command: &journalv1.Command_LeaseRevoke{LeaseRevoke: make([]byte, size)}}
			writes = append(writes, propose.Write{Command: revoke})
		}
		kinds := queueAll(t, &raft{}, writes...)
		require.True(t, strings.HasPrefix(kinds[0], "u"), "urgent ones first")
		require.InDelta(t, len(kinds[0])/2, strings.Count(kinds[0], "p"), 1)
		require.Equal(t, strings.Count(strings.Join(kinds, ""), "p"), strings.Count(strings.Join(kinds, ""), "u"))
	})
}

// The queue of urgent writes is bounded too.
func TestUrgentQueueIsBounded(t *testing.T) {
	packer := propose.New(propose.Config{Raft: &raft{}, Timeout: timeout, Now: func() time.Duration { return 0 }}) // Run is never called
	refused := 0
	for range propose.UrgentBytesMax/(1<<20) + 3 {
		packer.Submit(propose.Write{
			Command: &journalv1.Command{Command: &journalv1.Command_LeaseRevoke{LeaseRevoke: make([]byte, 1<<20)}},
			Done: func(o propose.Outcome) {
				require.ErrorIs(t, o.Err, rpctypes.ErrGRPCRequestTooManyRequests)
				refused++
			},
		})
	}
	require.Positive(t, refused)
}

// A write that nobody waits for any more when its turn comes is not proposed, and those around it are; so is one that has waited for long, while few
// do.
func TestUnwantedWritesAreNotProposed(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r := &raft{}
		packer, submit, outcomes, cancel := start(t, r)
		defer cancel()
		for range propose.PacksInFlight {
			submit(1, false)
			synctest.Wait()
		}
		refused := make(chan propose.Outcome, 3)
		want := func(ctx context.Context) {
			packer.Submit(propose.Write{Command: put(1), Wanted: ctx, Done: func(o propose.Outcome) { refused <- o }})
		}
		short, end := context.WithTimeout(t.Context(), time.Second)
		defer end()
		left, leave := context.WithCancel(t.Context())
		want(short)
		want(t.Context())
		want(left)
		submit(1, false)
		synctest.Wait()
		leave()
		synctest.Sleep(time.Second)
		packer.Resolve(apply.Outcome{ID: r.ids(0)[0]})
		packer.Resolve(apply.Outcome{ID: r.ids(1)[0]})
		require.Len(t, outcomes(), 2)
		require.Equal(t, []int{1, 1, 2, 1}, r.sizes())
		require.Len(t, refused, 1)
		o := <-refused
		require.True(t, o.NotProposed)
		require.ErrorIs(t, o.Err, rpctypes.ErrGRPCRequestTooManyRequests)
	})
}

// counting is a log that takes every entry and forgets it.
type counting struct {
	raft
	taken atomic.Uint64
}

func (c *counting) Propose(context.Context, []byte) (raftnode.Position, error) {
	c.taken.Add(1)
	return raftnode.Position{}, nil
}

// What is in flight in a slow log is little enough for writes to be done in time that had to wait for their entry.
func TestASlowLogWorksForThoseWhoWait(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		const perSecond, lasts = 8, 10
		r := &counting{}
		began := time.Now()
		packer := propose.New(propose.Config{Raft: r, Timeout: timeout, Now: func() time.Duration { return time.Since(began) }})
		ctx, stop := context.WithCancel(t.Context())
		go func() { _ = packer.Run(ctx) }()
		value := make([]byte, 1<<20)
		var written atomic.Uint64
		for range 64 {
			go func() {
				for ctx.Err() == nil {
					wanted, end := context.WithTimeout(ctx, timeout/4)
					done := make(chan propose.Outcome, 1)
					command := &journalv1.Command{Command: &journalv1.Command_Put{Put: value}}
					packer.Submit(propose.Write{Command: command, Wanted: wanted, Done: func(o propose.Outcome) { done <- o }})
					select {
					case o := <-done:
						if o.Err == nil {
							written.Add(1)
						}
					case <-time.After(timeout / 2):
					}
					end()
				}
			}()
		}
		for id := range uint64(perSecond * lasts) {
			time.Sleep(time.Second / perSecond)
			require.Greater(t, r.taken.Load(), id)
			packer.Resolve(apply.Outcome{ID: id + 1})
		}
		synctest.Wait()
		require.EqualValues(t, perSecond*lasts, written.Load())
		stop()
	})
}
