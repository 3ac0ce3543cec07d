package egress_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
)

// revisionBytes is the size of a revision in these tests. One response has room for two of the backlog.
const revisionBytes = 100

func backlogQueue() *egress.Queue {
	q := egress.New(egress.Limits{QueueBytes: 100 * revisionBytes, ResponseBytes: 9 * revisionBytes, ResponseEntries: 100})
	q.Start(10)
	return q
}

// deliver queues the revisions in (from, to] for ids.
func deliver(t *testing.T, q *egress.Queue, live bool, from, to int64, ids ...uint64) {
	t.Helper()
	d := &watchv1.Delivery{From: from, To: to, Registrations: ids}
	for revision := from + 1; revision <= to; revision++ {
		d.Revisions = append(d.Revisions, &feedv1.Revision{Revision: revision, Events: []*feedv1.Event{{Kv: make([]byte, revisionBytes-6)}}})
	}
	require.True(t, q.Deliver(d, live, len(d.Revisions)*revisionBytes))
}

// takeAll empties the queue and returns a line for each response.
func takeAll(q *egress.Queue) (lines []string) {
	for r, _ := q.Take(); r != nil; r, _ = q.Take() {
		line := fmt.Sprint("live ", r.GetLiveTo())
		for _, d := range r.GetDeliveries() {
			line += fmt.Sprintf(", %d of (%d, %d] to %v", len(d.GetRevisions()), d.GetFrom(), d.GetTo(), d.GetRegistrations())
		}
		for _, e := range r.GetEnded() {
			line += fmt.Sprint(", ended ", e.GetId())
		}
		if len(r.GetJoined()) > 0 {
			line += fmt.Sprint(", joined ", r.GetJoined())
		}
		lines = append(lines, line)
	}
	return lines
}

func TestLiveDeliveriesOvertakeTheBacklog(t *testing.T) {
	q := backlogQueue()
	deliver(t, q, false, 4, 10, 2)
	q.Join(2, 4)
	deliver(t, q, false, 9, 10, 3)
	q.Join(3, 9)
	deliver(t, q, true, 10, 11, 1, 2)
	q.SetWatermark(11)
	require.Equal(t, 9*revisionBytes/4, q.NextBacklogBytes())
	require.Equal(t, []string{
		"live 11, 1 of (10, 11] to [1], 1 of (9, 10] to [3], 2 of (4, 6] to [2], joined [3]",
		"live 11, 2 of (4, 8] to [2]",
		"live 11, 2 of (4, 10] to [2]",
		"live 11, 1 of (4, 11] to [2], joined [2]",
	}, takeAll(q))
	require.Zero(t, q.Bytes())

	deliver(t, q, true, 11, 12, 1, 2)
	require.Equal(t, []string{"live 11, 1 of (11, 12] to [1 2]"}, takeAll(q))
}

func TestRegistrationThatEndsInTheBacklogNeverJoins(t *testing.T) {
	q := backlogQueue()
	deliver(t, q, false, 6, 10, 2)
	q.Join(2, 6)
	q.End(&watchv1.Ended{Id: 2})
	q.SetWatermark(11)
	require.Equal(t, []string{"live 11, 2 of (6, 8] to [2]", "live 11, 2 of (6, 10] to [2], ended 2"}, takeAll(q))
}

// A short catch-up passes a long one of the same key, and both move on while live deliveries fill every response.
func TestRegistrationsShareTheBacklog(t *testing.T) {
	q := backlogQueue()
	deliver(t, q, false, 0, 10, 2)
	q.Join(2, 0)
	deliver(t, q, false, 9, 10, 3)
	q.Join(3, 9)
	deliver(t, q, true, 10, 11, 2, 3)
	deliver(t, q, true, 10, 19, 1)
	deliver(t, q, true, 19, 28, 1)
	require.Equal(t, []string{
		"live 10, 9 of (10, 19] to [1], 1 of (9, 10] to [3], 2 of (0, 2] to [2]",
		"live 10, 9 of (10, 28] to [1], 1 of (9, 11] to [3], 2 of (0, 4] to [2], joined [3]",
		"live 10, 2 of (0, 6] to [2]",
		"live 10, 2 of (0, 8] to [2]",
		"live 10, 2 of (0, 10] to [2]",
		"live 10, 1 of (0, 11] to [2], joined [2]",
	}, takeAll(q))
}

func TestOnlyLongCatchUpPausesUntilTheQueueIsAlmostFull(t *testing.T) {
	q := backlogQueue()
	deliver(t, q, false, 9, 10, 3)
	deliver(t, q, false, 0, 40, 2)
	require.False(t, q.MustPause(2))
	deliver(t, q, false, 40, 60, 2)
	require.Equal(t, []bool{true, false, false}, []bool{q.MustPause(2), q.MustPause(3), q.MustPause(4)})
	deliver(t, q, true, 60, 80, 1)
	require.Equal(t, []bool{true, true, true}, []bool{q.MustPause(2), q.MustPause(3), q.MustPause(4)})
}

// While a registration is behind, its live deliveries are sent twice. If the link cannot carry that, it would
// never join, and the queue would overflow.
func TestRegistrationThatFallsFurtherBehindLeavesTheBacklog(t *testing.T) {
	q := backlogQueue()
	deliver(t, q, false, 8, 10, 2, 3)
	q.Join(2, 8)
	for revision := int64(10); revision < 16; revision++ {
		deliver(t, q, true, revision, revision+1, 1, 2)
	}
	q.SetWatermark(16)
	require.Equal(t, []string{
		"live 10, 1 of (10, 11] to [1], 1 of (10, 12] to [1], 1 of (10, 13] to [1], 1 of (10, 14] to [1], " +
			"2 of (8, 10] to [2], 1 of (8, 11] to [2], 1 of (8, 12] to [2], 1 of (8, 13] to [2], 2 of (8, 10] to [3]",
		"live 16, 1 of (8, 14] to [2], 1 of (8, 15] to [1 2], 1 of (8, 16] to [1 2], joined [2]",
	}, takeAll(q))
	require.Zero(t, q.Bytes())
}

// offer queues one revision that is charged as the given size.
func offer(t *testing.T, q *egress.Queue, live bool, revision int64, bytes int, ids ...uint64) {
	t.Helper()
	d := &watchv1.Delivery{From: revision - 1, To: revision, Registrations: ids, Revisions: []*feedv1.Revision{{Revision: revision}}}
	require.True(t, q.Deliver(d, live, bytes), "the queue is full")
}

// catchUp queues the given KiB of catch-up for id, which then joins.
func catchUp(t *testing.T, q *egress.Queue, id uint64, kib int) {
	t.Helper()
	for revision := int64(1); kib > 0; revision, kib = revision+1, kib-128 {
		offer(t, q, false, revision, min(kib, 128)<<10, id)
	}
	q.Join(id, 0)
}

// A shared delivery waits for the longer catch-up, but that does not make the shorter one larger.
func TestSmallSharedDeliveriesLeaveCatchUpsInTheBacklog(t *testing.T) {
	q := egress.New(egress.DefaultLimits())
	q.Start(1000)
	catchUp(t, q, 2, 9<<10)
	catchUp(t, q, 3, 5<<10)
	offer(t, q, true, 1001, 100, 2, 3)
	offer(t, q, true, 1002, 100, 2, 3)
	offer(t, q, true, 1003, 100, 1)
	q.SetWatermark(1003)
	first, _ := q.Take()
	require.EqualValues(t, 1003, first.GetLiveTo())
}

// If the registrations left one at a time, each would take its own copy of the shared deliveries.
func TestRegistrationsOfOneKeyLeaveTheBacklogTogether(t *testing.T) {
	const events, eventBytes = 250, 40 << 10
	q := egress.New(egress.DefaultLimits())
	q.Start(1000)
	var ids []uint64
	for n := range 150 {
		ids = append(ids, uint64(n+1))
		catchUp(t, q, ids[n], 20+n)
	}
	before := q.Bytes()
	for n := range int64(events) {
		offer(t, q, true, 1001+n, eventBytes, ids...)
	}
	require.Zero(t, q.NextBacklogBytes())
	require.Less(t, q.Bytes()-before, events*eventBytes+256<<10, "only the first events are queued twice, for near and far registrations")
}

// Each registration gets less of the link than its key's events need. But they share those events, so they all catch up.
func TestBacklogThatShrinksDelaysNoLiveDelivery(t *testing.T) {
	q := egress.New(egress.DefaultLimits())
	q.Start(1000)
	ids := []uint64{1}
	for n := range uint64(10) {
		ids = append(ids, n+2)
		catchUp(t, q, n+2, 1<<10)
	}
	var joined []uint64
	for revision := int64(1001); revision < 1200; revision++ {
		offer(t, q, true, revision, 100<<10, ids...)
		q.SetWatermark(revision)
		response, _ := q.Take()
		require.Equal(t, revision, response.GetLiveTo())
		joined = append(joined, response.GetJoined()...)
	}
	require.ElementsMatch(t, ids[1:], joined)
}

func TestCatchUpOfAQuietKeyStaysInTheBacklog(t *testing.T) {
	q := egress.New(egress.DefaultLimits())
	q.Start(1000)
	catchUp(t, q, 2, 2<<10)
	catchUp(t, q, 3, 1)
	for revision := int64(1001); revision < 1020; revision++ {
		offer(t, q, true, revision, 100<<10, 1, 3)
	}
	var joined []uint64
	for response, _ := q.Take(); response != nil; response, _ = q.Take() {
		joined = append(joined, response.GetJoined()...)
	}
	require.Equal(t, []uint64{3, 2}, joined)
}

func TestEndNoticeOfAReusedIDLeavesTheBacklogInOrder(t *testing.T) {
	q := backlogQueue()
	deliver(t, q, false, 9, 10, 2)
	q.End(&watchv1.Ended{Id: 2})
	deliver(t, q, false, 9, 10, 2)
	q.Join(2, 9)
	deliver(t, q, true, 10, 14, 2)
	deliver(t, q, true, 14, 15, 2)
	require.Zero(t, q.NextBacklogBytes())
	require.Equal(t, []string{"live 10, 1 of (9, 10] to [2], 1 of (9, 10] to [2], 2 of (9, 12] to [2], 2 of (9, 14] to [2], " +
		"1 of (9, 15] to [2], ended 2, joined [2]"}, takeAll(q))
}

// play runs a link that carries 256 KiB in each of 300 steps. In each step it calls refill, and queues a revision of
// eventKiB for ids, of which the first is live. It returns the largest number of steps for which a revision waited for
// that registration, and the registrations that joined.
func play(t *testing.T, q *egress.Queue, refill func(), eventKiB int, ids ...uint64) (lagMax int64, joined []uint64) {
	t.Helper()
	credit := 0
	for revision := q.Sent() + 1; revision <= 1300; revision++ {
		refill()
		offer(t, q, true, revision, eventKiB<<10, ids...)
		q.SetWatermark(revision)
		for credit += 256 << 10; credit > 0 && q.Bytes() > 0; {
			before := q.Bytes()
			response, _ := q.Take()
			credit, joined = credit-(before-q.Bytes()), append(joined, response.GetJoined()...)
		}
		credit, lagMax = min(credit, 0), max(lagMax, revision-q.Sent())
	}
	return lagMax, joined
}

// The catch-ups of other keys neither hide that a registration falls behind, nor raise how far it may.
func TestShortCatchUpOfABusyKeyPassesLongOnes(t *testing.T) {
	for _, c := range []struct{ eventKiB, endless, queuedMiB int }{
		{160, 1, 0}, {160, 100, 0}, {64, 4, 0}, {16, 30, 0}, {160, 0, 20},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			q := egress.New(egress.DefaultLimits())
			q.Start(1000)
			catchUp(t, q, 2, 512)
			catchUp(t, q, 3, c.queuedMiB<<10)
			refill := func() {
				for before := -1; q.Bytes() > before; {
					before = q.Bytes()
					for n := range uint64(c.endless) {
						if !q.MustPause(10 + n) {
							offer(t, q, false, 1, 128<<10, 10+n)
						}
					}
				}
			}
			lagMax, joined := play(t, q, refill, c.eventKiB, 1, 2)
			require.Contains(t, joined, uint64(2))
			require.LessOrEqual(t, lagMax, int64(10))
		})
	}
}

// The queue has no room for these registrations to grow by half.
func TestRegistrationsLeaveTheBacklogBeforeTheQueueOverflows(t *testing.T) {
	q := egress.New(egress.DefaultLimits())
	q.Start(1000)
	catchUp(t, q, 2, 12<<10)
	catchUp(t, q, 3, 12<<10)
	_, joined := play(t, q, func() {}, 200, 1, 2, 3)
	require.ElementsMatch(t, []uint64{2, 3}, joined)
}

func TestGrowthOfAnEndedRegistrationDoesNotCountAgainstOthers(t *testing.T) {
	q := egress.New(egress.DefaultLimits())
	q.Start(1000)
	catchUp(t, q, 2, 8<<10)
	catchUp(t, q, 3, 2<<10)
	offer(t, q, true, 1001, 4<<20, 2)
	q.End(&watchv1.Ended{Id: 2})
	for revision := int64(1002); revision <= 1005; revision++ {
		offer(t, q, true, revision, 100<<10, 3)
	}
	q.SetWatermark(1005)
	first, _ := q.Take()
	require.EqualValues(t, 1005, first.GetLiveTo())
}

func TestLongCatchUpThatStopsGrowingHoldsBackNoShortOne(t *testing.T) {
	q := egress.New(egress.DefaultLimits())
	q.Start(1000)
	catchUp(t, q, 2, 16<<10)
	for range 5 {
		offer(t, q, true, 1000, 100<<10, 2)
	}
	catchUp(t, q, 3, 256)
	lagMax, joined := play(t, q, func() {}, 160, 1, 3)
	require.Contains(t, joined, uint64(3))
	require.LessOrEqual(t, lagMax, int64(10))
}

// If only one of these registrations left, it would take copies of their shared deliveries.
func TestReleaseDoesNotOverflowANearlyFullQueue(t *testing.T) {
	q := egress.New(egress.DefaultLimits())
	q.Start(1000)
	catchUp(t, q, 2, 12<<10)
	catchUp(t, q, 3, 8<<10)
	offer(t, q, true, 1001, 7<<20, 2, 3)
	q.End(&watchv1.Ended{Id: 3})
	for revision := int64(1002); revision <= 1010; revision++ {
		offer(t, q, true, revision, 200<<10, 2)
	}
	require.Equal(t, 27<<20+9*200<<10, q.Bytes())
	require.Contains(t, strings.Join(takeAll(q), "\n"), "ended 3, joined [2]")
}
