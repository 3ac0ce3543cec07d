package flowcontrol_test

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/network/flowcontrol"
	"github.com/holdfastdb/holdfast/services/testutil"
)

var limits = flowcontrol.Limits{QueueItems: 8, QueueBytes: 100, BatchItems: 4, BatchBytes: 10}

func newLane() *flowcontrol.Lane[string] {
	return flowcontrol.NewLane(limits, func(s string) int { return len(s) })
}

func put(t *testing.T, l *flowcontrol.Lane[string], items ...string) {
	t.Helper()
	for _, item := range items {
		require.NoError(t, l.Put(item))
	}
}

func next(t *testing.T, l *flowcontrol.Lane[string]) flowcontrol.Batch[string] {
	t.Helper()
	batch, err := l.Next(context.Background())
	require.NoError(t, err)
	return batch
}

// An idle stream sends at once; what comes while the window is used up forms one batch when the mark arrives.
func TestLoadFillsABatchOverOneRoundTrip(t *testing.T) {
	l := newLane()
	put(t, l, "a")
	require.Equal(t, []string{"a"}, next(t, l).Items)
	put(t, l, "b")
	require.Equal(t, []string{"b"}, next(t, l).Items)
	put(t, l, "c", "d", "e")

	testutil.Simulate(t, func(t *testing.T) {
		l := newLane()
		put(t, l, "a")
		next(t, l)
		put(t, l, "b")
		next(t, l)
		put(t, l, "c", "d")
		got := make(chan []string, 1)
		go func() {
			batch, err := l.Next(context.Background())
			if err == nil {
				got <- batch.Items
			}
		}()
		synctest.Wait()
		require.Empty(t, got, "no credit, no batch")
		l.Taken(1)
		synctest.Wait()
		require.Equal(t, []string{"c", "d"}, <-got)
	})
}

func TestALongRoundTripGivesSmallBatchesMoreCredit(t *testing.T) {
	for _, c := range []struct {
		roundTrip time.Duration
		item      string
		want      int
	}{
		{time.Millisecond, "", flowcontrol.Window},
		{50 * time.Millisecond, "", 14},
		{time.Second, "", 32},
		{time.Second, "a whole batch", flowcontrol.Window},
	} {
		testutil.Simulate(t, func(t *testing.T) {
			l := newLane()
			for i := range uint64(20) {
				put(t, l, "a")
				next(t, l)
				time.Sleep(c.roundTrip + time.Duration(i%2)*time.Second) // every other one is held back
				l.Taken(i + 1)
			}
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			sent := -1
			for err := error(nil); err == nil; sent++ {
				put(t, l, c.item)
				_, err = l.Next(ended)
			}
			require.Equal(t, c.want, sent, "%+v", c)
		})
	}
}

func TestBatchBounds(t *testing.T) {
	l := newLane()
	put(t, l, "1234", "5678", "9012")
	require.Equal(t, []string{"1234", "5678"}, next(t, l).Items, "bytes bound")
	l.Taken(1)
	put(t, l, "this one is larger than a batch")
	require.Equal(t, []string{"9012"}, next(t, l).Items)
	l.Taken(2)
	require.Len(t, next(t, l).Items, 1, "a large item goes alone")
	l.Taken(3)
	put(t, l, "a", "b", "c", "d", "e")
	require.Len(t, next(t, l).Items, 4, "items bound")
}

// A long queue is taken off in pieces without being copied for each: that would take a time that grows with the square of its length.
func TestALongQueueIsNotCopiedForEachBatch(t *testing.T) {
	const items = 20_000
	l := flowcontrol.NewLane(
		flowcontrol.Limits{QueueItems: items, QueueBytes: items, BatchItems: 1, BatchBytes: 1},
		func(int) int { return 1 },
	)
	for i := range items {
		require.NoError(t, l.Put(i))
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range items {
		batch, err := l.Next(t.Context())
		require.NoError(t, err)
		require.Equal(t, []int{i}, batch.Items)
		l.Taken(uint64(i + 1))
	}
	runtime.ReadMemStats(&after)
	require.Less(t, (after.TotalAlloc-before.TotalAlloc)/items, uint64(1000), "bytes for each batch")
}

func TestQueueIsBounded(t *testing.T) {
	l := newLane()
	put(t, l, "1", "2", "3", "4", "5", "6", "7", "8")
	require.ErrorIs(t, l.Put("9"), flowcontrol.ErrFull)
	l = newLane()
	put(t, l, string(make([]byte, 100)))
	require.ErrorIs(t, l.Put("x"), flowcontrol.ErrFull)
}

// Small items pass the bound of bytes, and not that of items.
func TestSmallItemsFindCapacityBesideLargeOnes(t *testing.T) {
	narrow := limits
	narrow.SmallBytes = 2
	l := flowcontrol.NewLane(narrow, func(s string) int { return len(s) })
	put(t, l, string(make([]byte, 100)), "ab")
	require.ErrorIs(t, l.Put("abc"), flowcontrol.ErrFull)
	put(t, l, "3", "4", "5", "6", "7", "8")
	require.ErrorIs(t, l.Put("9"), flowcontrol.ErrFull)
}

// A mark rides on a batch; it is worth a message of its own only when the other side may be out of credit.
func TestAcksRideOrGoAloneWhenDue(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		l := newLane()
		l.Received()
		put(t, l, "a")
		batch := next(t, l)
		require.Equal(t, []string{"a"}, batch.Items)
		require.EqualValues(t, 1, batch.Taken)

		l.Received()
		got := make(chan flowcontrol.Batch[string], 1)
		go func() {
			batch, err := l.Next(context.Background())
			if err == nil {
				got <- batch
			}
		}()
		synctest.Wait()
		require.Empty(t, got, "the other side has credit left")
		l.Received()
		batch = <-got
		require.Empty(t, batch.Items)
		require.EqualValues(t, 3, batch.Taken)
	})
}

// A message that is asked for needs no credit. It goes once, and not at all where a batch with items went in its place.
func TestNudge(t *testing.T) {
	l := newLane()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	put(t, l, "a")
	l.Nudge()
	require.Equal(t, []string{"a"}, next(t, l).Items)
	_, err := l.Next(ended)
	require.ErrorIs(t, err, context.Canceled)
	put(t, l, "b")
	next(t, l)
	put(t, l, "c")
	l.Nudge()
	l.Nudge()
	require.Empty(t, next(t, l).Items)
	_, err = l.Next(ended)
	require.ErrorIs(t, err, context.Canceled)
}

func TestFalseAcksGiveNoCredit(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		l := newLane()
		put(t, l, "a")
		next(t, l)
		put(t, l, "b")
		next(t, l)
		l.Taken(7)
		put(t, l, "c")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { _, err := l.Next(ctx); done <- err }()
		synctest.Wait()
		require.Empty(t, done)
		cancel()
		require.ErrorIs(t, <-done, context.Canceled)
	})
}

func TestCloseEndsNext(t *testing.T) {
	l := newLane()
	l.Close()
	require.ErrorIs(t, l.Put("a"), flowcontrol.ErrClosed)
	_, err := l.Next(context.Background())
	require.ErrorIs(t, err, flowcontrol.ErrClosed)
}
