package outbox_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func origin() outbox.Origin {
	return outbox.Origin{
		ClusterID: 7, MemberID: 1, Run: 9,
		Leadership: func() (raftnode.Leadership, <-chan struct{}) { return raftnode.Leadership{Term: 2, Leader: 1}, nil },
	}
}

// revisions are in runs of three.
func revisions(from, to int64, bytes int) []packed.Run {
	var w packed.Writer
	for r := from; r <= to; r++ {
		event := packed.Event{KeyLen: 1, KVLen: bytes}
		w.Revision(r, nil, event.Size(), packed.Ahead{Revisions: min(2, int(to-r)), Bytes: 1 << 20})
		w.Event(event)
	}
	return w.Runs()
}

// Wherever in a run a follower stands and its message ends, it gets what follows, and as much of it as fits.
func TestBetweenCutsRuns(t *testing.T) {
	const head, each = 10, 100
	ring := outbox.NewRing(outbox.State{}, 1<<20)
	runs := revisions(1, head, each-10)
	require.Equal(t, 3*each, runs[0].Size())
	ring.Append(outbox.State{Head: head}, runs, nil)
	for position := range head + 1 {
		for upTo := position; upTo <= head+1; upTo++ {
			for bytesMax := 0; bytesMax <= (head+1)*each; bytesMax += each / 2 {
				parts, ok := ring.Between(int64(position), int64(upTo), bytesMax)
				require.True(t, ok)
				got := packed.Decode(parts...)
				require.Len(t, got, min(min(head, upTo)-position, max(1, bytesMax/each)))
				for i, r := range got {
					require.EqualValues(t, position+1+i, r.GetRevision())
				}
			}
		}
	}
}

func TestCursorGivesContiguousIntervals(t *testing.T) {
	ring := outbox.NewRing(outbox.State{Head: 10}, 1<<20)
	cursor := ring.Cursor(origin(), 250)
	message, changed := cursor.Next()
	require.Nil(t, message)
	ring.Append(outbox.State{Head: 15, Compact: 3}, revisions(11, 15, 90), nil)
	<-changed
	position := int64(10)
	for position < 15 {
		message, _ = cursor.Next()
		require.NotNil(t, message)
		require.Equal(t, position, message.GetPreviousRevision())
		require.Len(t, message.GetRevisions(), int(message.GetLastRevision()-position))
		require.LessOrEqual(t, len(message.GetRevisions()), 2)
		require.EqualValues(t, 15, message.GetHeadRevision())
		require.EqualValues(t, 3, message.GetCompactRevision())
		require.True(t, message.GetHasLeader())
		position = message.GetLastRevision()
	}
	message, _ = cursor.Next()
	require.Nil(t, message)
}

func TestCursorBehindTheRingGetsNoBody(t *testing.T) {
	ring := outbox.NewRing(outbox.State{}, 500)
	cursor := ring.Cursor(origin(), 10_000)
	ring.Append(outbox.State{Head: 100}, revisions(1, 100, 90), nil)
	from, to := ring.Span()
	require.Greater(t, from, int64(90))
	require.EqualValues(t, 100, to)
	message, _ := cursor.Next()
	require.True(t, message.GetBodyLess())
	require.EqualValues(t, 0, message.GetPreviousRevision())
	require.Equal(t, from, message.GetLastRevision())
	message, _ = cursor.Next()
	require.Len(t, message.GetRevisions(), int(to-from))
	_, ok := ring.Between(from-1, to, 1000)
	require.False(t, ok)
}

func TestLargeRevisionIsAnnouncedAlone(t *testing.T) {
	ring := outbox.NewRing(outbox.State{}, 1<<20)
	cursor := ring.Cursor(origin(), 100)
	ring.Append(outbox.State{Head: 1}, revisions(1, 1, 5000), nil)
	ring.Append(outbox.State{Head: 2}, revisions(2, 2, 10), nil)
	message, _ := cursor.Next()
	require.True(t, message.GetBodyLess())
	require.EqualValues(t, 1, message.GetLastRevision())
	message, _ = cursor.Next()
	require.Len(t, message.GetRevisions(), 1)
}

// When the bus's size limit shrinks, messages get smaller, and a revision that fits in no message
// is published without a body.
func TestBusIsAskedWhatItCarries(t *testing.T) {
	carries := 20_000
	ring := outbox.NewRing(outbox.State{}, 1<<20)
	cursor := ring.BusCursor(origin(), func() int { return carries })
	published := func() (messages, bodyLess int) {
		state := ring.State()
		list := append(revisions(state.Head+1, state.Head+1, 5000), revisions(state.Head+2, state.Head+10, 200)...)
		var leases []*feedv1.LeaseChange
		for range 100 {
			state.LeaseSequence++
			leases = append(leases, &feedv1.LeaseChange{Sequence: state.LeaseSequence, SpanContext: make([]byte, 25)})
		}
		state.Head += 10
		ring.Append(state, list, leases)
		for {
			message, _ := cursor.Next()
			if message == nil {
				return messages, bodyLess
			}
			require.Less(t, new(outbox.Keys).Of(message, time.Now()).SizeVT(), carries)
			require.Less(t, new(outbox.Leases).Of(message, time.Now()).SizeVT(), carries)
			messages++
			if message.GetBodyLess() {
				bodyLess++
			}
		}
	}
	_, bodyLess := published()
	require.Zero(t, bodyLess)
	carries = 2000
	messages, bodyLess := published()
	require.Equal(t, 1, bodyLess)
	require.Greater(t, messages, 2)
}

func TestLeaseSequenceIsGapFreeOrShowsItsHole(t *testing.T) {
	ring := outbox.NewRing(outbox.State{LeaseSequence: 4}, 1000)
	cursor := ring.Cursor(origin(), 1000)
	ring.Append(outbox.State{LeaseSequence: 6}, nil, []*feedv1.LeaseChange{{Sequence: 5}, {Sequence: 6}})
	message, _ := cursor.Next()
	require.EqualValues(t, 4, message.GetPreviousLeaseSequence())
	require.EqualValues(t, 6, message.GetLeaseSequence())
	require.Len(t, message.GetLeaseChanges(), 2)

	const many = 1<<16 + 10
	changes := make([]*feedv1.LeaseChange, many)
	for i := range changes {
		changes[i] = &feedv1.LeaseChange{Sequence: 7 + uint64(i)}
	}
	ring.Append(outbox.State{LeaseSequence: 6 + many}, nil, changes)
	message, _ = cursor.Next()
	require.EqualValues(t, 16, message.GetPreviousLeaseSequence(), "the hole (6, 16] shows")
	require.EqualValues(t, 17, message.GetLeaseChanges()[0].GetSequence())
	// The rest comes in messages that a bus can carry, without a gap.
	for position := uint64(16); ; {
		require.Equal(t, position, message.GetPreviousLeaseSequence())
		require.LessOrEqual(t, len(message.GetLeaseChanges()), 4096)
		require.Equal(t, position+uint64(len(message.GetLeaseChanges())), message.GetLeaseSequence())
		position = message.GetLeaseSequence()
		if message, _ = cursor.Next(); message == nil {
			require.EqualValues(t, 6+many, position)
			break
		}
	}
}

func TestResetComesBeforeAnythingElse(t *testing.T) {
	ring := outbox.NewRing(outbox.State{Head: 5}, 1000)
	cursor := ring.Cursor(origin(), 1000)
	ring.Append(outbox.State{Head: 6}, revisions(6, 6, 1), nil)
	ring.Reset(outbox.State{Head: 50, Compact: 40, LeaseSequence: 3})
	ring.Append(outbox.State{Head: 51, LeaseSequence: 3}, revisions(51, 51, 1), nil)
	message, _ := cursor.Next()
	require.True(t, message.GetReset_())
	require.EqualValues(t, 51, message.GetHeadRevision())
	require.Equal(t, message.GetPreviousRevision(), message.GetLastRevision())
}

// A follower of the bus that is idle hears heartbeats; a publisher that may not speak is silent, and speaks at once when it may.
func TestPublishHeartbeatsAndTurns(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		ring := outbox.NewRing(outbox.State{}, 1000)
		var publishes atomic.Bool
		turned := make(chan struct{}, 1)
		got := make(chan *feedv1.Message, 100)
		ctx, cancel := context.WithCancel(t.Context())
		turn := func() (bool, <-chan struct{}) { return publishes.Load(), turned }
		send := func(m *feedv1.Message) { got <- m }
		go outbox.Publish(ctx, ring.Cursor(origin(), 1000), outbox.NewInterest(), turn, send)
		ring.Append(outbox.State{Head: 1}, revisions(1, 1, 1), nil)
		synctest.Wait()
		require.Empty(t, got)
		publishes.Store(true)
		turned <- struct{}{}
		synctest.Wait()
		require.Len(t, got, 1, "a heartbeat at once")
		require.EqualValues(t, 1, (<-got).GetHeadRevision())
		ring.Append(outbox.State{Head: 2}, revisions(2, 2, 1), nil)
		synctest.Wait()
		require.Len(t, got, 1)
		require.Len(t, (<-got).GetRevisions(), 1)
		synctest.Sleep(10*outbox.HeartbeatInterval + 1)
		require.Len(t, got, 10)
		cancel()
		synctest.Wait()
	})
}

func TestStreamStartsWithItsPosition(t *testing.T) {
	ring := outbox.NewRing(outbox.State{Head: 3}, 1000)
	stop := errors.New("enough")
	var got []*feedv1.Message
	err := outbox.Stream(t.Context(), ring.Cursor(origin(), 1000), func(m *feedv1.Message) error {
		got = append(got, m)
		if len(got) == 2 {
			return stop
		}
		ring.Append(outbox.State{Head: 4}, revisions(4, 4, 1), nil)
		return nil
	})
	require.ErrorIs(t, err, stop)
	require.EqualValues(t, 3, got[0].GetLastRevision())
	require.EqualValues(t, 4, got[1].GetLastRevision())
}

// linger is a publisher that may speak, in a bubble.
type linger struct {
	ring     *outbox.Ring
	interest *outbox.Interest
	got      chan *feedv1.Message
}

func withLinger(t *testing.T, test func(g *linger)) {
	t.Helper()
	testutil.Simulate(t, func(t *testing.T) {
		g := &linger{ring: outbox.NewRing(outbox.State{}, 1<<20), interest: outbox.NewInterest(), got: make(chan *feedv1.Message, 1000)}
		ctx, cancel := context.WithCancel(t.Context())
		always := func() (bool, <-chan struct{}) { return true, nil }
		go outbox.Publish(ctx, g.ring.Cursor(origin(), 1000), g.interest, always, func(m *feedv1.Message) { g.got <- m })
		synctest.Wait()
		<-g.got // the first word
		test(g)
		cancel()
		synctest.Wait()
	})
}

// put makes one revision.
func (g *linger) put() {
	next := g.ring.State()
	next.Head++
	g.ring.Append(next, revisions(next.Head, next.Head, 90), nil)
}

// published takes what was said by now, without heartbeats: the revisions of each message.
func (g *linger) published() (counts []int) {
	synctest.Wait()
	for {
		select {
		case m := <-g.got:
			if n := len(m.GetRevisions()); n > 0 || len(m.GetLeaseChanges()) > 0 {
				counts = append(counts, n)
			}
		default:
			return counts
		}
	}
}

func TestChangesLingerWithoutWatches(t *testing.T) {
	withLinger(t, func(g *linger) {
		// Who watches has the time to say it.
		g.put()
		require.Equal(t, []int{1}, g.published())
		time.Sleep(outbox.InterestFor)
		g.published()

		g.put()
		time.Sleep(outbox.LingerFor / 2)
		g.put()
		require.Empty(t, g.published())
		time.Sleep(outbox.LingerFor / 2)
		require.Equal(t, []int{2}, g.published())

		// More than one message holds goes out without another wait.
		for range 25 {
			g.put()
		}
		time.Sleep(outbox.LingerFor)
		counts := g.published()
		require.Len(t, counts, 3)
		require.Equal(t, 25, counts[0]+counts[1]+counts[2])
	})
}

func TestLingerEndsWithTheFirstWatch(t *testing.T) {
	withLinger(t, func(g *linger) {
		time.Sleep(outbox.InterestFor)
		g.published()
		g.put()
		require.Empty(t, g.published())
		g.interest.Heard()
		require.Equal(t, []int{1}, g.published(), "what waited goes at once")
		g.put()
		require.Equal(t, []int{1}, g.published())
		time.Sleep(outbox.InterestFor - time.Nanosecond)
		g.put()
		require.Equal(t, []int{1}, g.published(), "the word counts for so long")
		time.Sleep(time.Nanosecond)
		g.put()
		require.Empty(t, g.published())
	})
}

func TestLeasesAndResetsDoNotLinger(t *testing.T) {
	withLinger(t, func(g *linger) {
		time.Sleep(outbox.InterestFor)
		g.published()
		g.put()
		require.Empty(t, g.published())
		g.ring.Append(outbox.State{Head: 1, LeaseSequence: 1}, nil, []*feedv1.LeaseChange{{Sequence: 1}})
		require.Equal(t, []int{1}, g.published(), "a lease change takes along what waits")
		g.ring.Append(outbox.State{Head: 1, LeaseSequence: 2}, nil, []*feedv1.LeaseChange{{Sequence: 2}})
		require.Equal(t, []int{0}, g.published())
		g.put()
		require.Empty(t, g.published())
		g.ring.Reset(outbox.State{Head: 50})
		synctest.Wait()
		require.True(t, (<-g.got).GetReset_())
	})
}
