package app_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

const (
	renewed     = leasev1.Outcome_OUTCOME_RENEWED
	notFound    = leasev1.Outcome_OUTCOME_NOT_FOUND
	notOwner    = leasev1.Outcome_OUTCOME_NOT_OWNER
	unavailable = leasev1.Outcome_OUTCOME_UNAVAILABLE
)

// overBoth runs a test with a bus and without one.
func overBoth(t *testing.T, test func(t *testing.T, r *rig)) {
	t.Helper()
	for name, withBus := range map[string]bool{"bus": true, "direct": false} {
		t.Run(name, func(t *testing.T) { inBubble(t, withBus, test) })
	}
}

// expires waits until a lease is gone and checks when that was.
func expires(t *testing.T, r *rig, id int64, least, most time.Time) {
	t.Helper()
	until(t, time.Until(most)+time.Second, fmt.Sprintf("lease %d expired", id), func() bool { _, ok := r.node.gone(id); return ok })
	at, _ := r.node.gone(id)
	require.False(t, at.Before(least), "%v too early", least.Sub(at))
	require.False(t, at.After(most), "%v too late", at.Sub(most))
}

// owned gives a lease id that the named instance owns among the names.
func owned(name string, names ...string) int64 {
	for id := int64(1); ; id++ {
		if names[rendezvous.Owner(id, names)] == name {
			return id
		}
	}
}

func TestLifeOfALease(t *testing.T) {
	overBoth(t, func(t *testing.T, r *rig) {
		i := r.start("a")
		time.Sleep(3 * time.Second) // what may have been before the start no longer counts
		r.node.grant(7, 5)
		time.Sleep(3 * time.Second)
		sent := time.Now()
		answer := i.keepAlive(7)
		require.Equal(t, renewed, answer.GetOutcome())
		require.EqualValues(t, 5, answer.GetTtlS())
		require.Positive(t, answer.GetRevision())
		time.Sleep(1500 * time.Millisecond)
		remaining, err := i.client.Remaining(t.Context(), &leasev1.RemainingRequest{Leases: []int64{7, 8}})
		require.NoError(t, err)
		require.Equal(t, renewed, remaining.GetRemaining()[0].GetOutcome())
		require.EqualValues(t, 3, remaining.GetRemaining()[0].GetRemainingTtlS(), "cut off as etcd does")
		require.Equal(t, notFound, remaining.GetRemaining()[1].GetOutcome())
		expires(t, r, 7, sent.Add(5*time.Second), sent.Add(7*time.Second))
		until(t, time.Second, "lease known to be gone", func() bool { return i.keepAlive(7).GetOutcome() == notFound })
	})
}

// The local table alone never proves that a lease is gone, and a lease that the feed has not
// delivered yet is found.
func TestUnknownLeasesAreProved(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		i := r.start("a")
		_, before, _ := r.node.count()
		answers := i.keepAlives(1, 2, 3, 2)
		for _, answer := range answers {
			require.Equal(t, notFound, answer.GetOutcome())
		}
		_, after, _ := r.node.count()
		require.Positive(t, after-before)
		require.LessOrEqual(t, after-before, 2, "in one read")

		r.node.set(func(f *faults) { f.deaf = true })
		r.node.grant(9, 60)
		require.Equal(t, renewed, i.keepAlive(9).GetOutcome(), "the bus did not deliver the grant")

		r.node.set(func(f *faults) { f.majority = true })
		require.Equal(t, unavailable, i.keepAlive(4).GetOutcome(), "no read, no proof")
	})
}

// A new start is a new incarnation and gives a lease without a checkpoint its full TTL; the old start's right is waited out.
func TestRestart(t *testing.T) {
	overBoth(t, func(t *testing.T, r *rig) {
		old := r.start("a")
		r.node.grant(7, 5)
		time.Sleep(2 * time.Second)
		old.cut.Store(true) // it dies without a word
		epoch := r.node.epoch()
		began := time.Now()
		fresh := r.start("a")
		require.Equal(t, epoch+1, r.node.epoch())
		require.Equal(t, renewed, fresh.keepAlive(7).GetOutcome())
		expires(t, r, 7, began.Add(removal+5*time.Second), began.Add(removal+5*time.Second+2*time.Second))
		require.False(t, old.instance.Serving())
	})
}

// Calls that wait at a leader that stands still go to its successor as soon as that is known. Otherwise a running instance
// would be removed, and leases would expire late.
func TestALeaderThatStandsStill(t *testing.T) {
	for phase := time.Duration(0); phase < 500*time.Millisecond; phase += 35 * time.Millisecond { // within the interval of heartbeats
		inBubble(t, true, func(t *testing.T, r *rig) {
			i := r.start("a")
			r.node.elect(2)
			time.Sleep(3*time.Second + phase)
			r.node.grant(7, 5)
			time.Sleep(5*time.Second - 10*time.Millisecond) // an earlier unanswered heartbeat would postpone the expiry
			i.second.stopped.Store(true)
			i.until(time.Second, "a heartbeat and an expiry wait", func() bool { return i.second.waiting.Load() == 2 })
			_, gone := r.node.gone(7)
			require.False(t, gone)
			r.node.elect(1)
			elected := time.Now()
			i.until(200*time.Millisecond, "a heartbeat at the successor", func() bool { return r.node.lastHeard().After(elected) })
			i.until(200*time.Millisecond, "the lease expired", func() bool { _, gone := r.node.gone(7); return gone })
		})
	}
}

func TestTakeoverAfterSilence(t *testing.T) {
	overBoth(t, func(t *testing.T, r *rig) {
		a, b := r.start("a"), r.start("b")
		until(t, 3*time.Second, "both serving", func() bool { return a.instance.Serving() && b.instance.Serving() })
		id := owned("a", "a", "b")
		r.node.grant(id, 5)
		time.Sleep(3 * time.Second)
		var answer *leasev1.KeepAliveAnswer
		until(t, time.Second, "b knows the view", func() bool { answer = b.keepAlive(id); return answer.GetOutcome() == notOwner })
		require.Len(t, answer.GetLeaseMembership().GetInstances(), 2)
		require.Equal(t, renewed, a.keepAlive(id).GetOutcome())
		a.cut.Store(true)
		cutAt := time.Now()
		// As long as a may acknowledge it does, then it must not: b will have the lease.
		var last time.Time
		until(t, 5*time.Second, "a without right", func() bool {
			sent := time.Now()
			if a.keepAlive(id).GetOutcome() == renewed {
				last = sent
				return false
			}
			return true
		})
		require.Less(t, last.Sub(cutAt), removal)
		expires(t, r, id, last.Add(5*time.Second), cutAt.Add(5*time.Second+removal+5*time.Second))
	})
}

func TestLeaveHandsOverAtOnce(t *testing.T) {
	overBoth(t, func(t *testing.T, r *rig) {
		a, b := r.start("a"), r.start("b")
		time.Sleep(3 * time.Second)
		id := owned("a", "a", "b")
		r.node.grant(id, 5)
		until(t, time.Second, "lease known", func() bool { return a.keepAlive(id).GetOutcome() == renewed })
		epoch, left := r.node.epoch(), time.Now()
		a.stop()
		require.Equal(t, epoch+1, r.node.epoch())
		until(t, 500*time.Millisecond, "b has it", func() bool {
			verdict, err := b.client.Remaining(t.Context(), &leasev1.RemainingRequest{Leases: []int64{id}})
			require.NoError(t, err)
			return verdict.GetRemaining()[0].GetOutcome() == renewed
		})
		expires(t, r, id, left.Add(5*time.Second), left.Add(5*time.Second+2*time.Second))
	})
}

// Without a majority nothing expires and nothing is acknowledged for longer than the right lasts. Afterwards everything that
// ran out goes, thousands in a moment.
func TestOutage(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		i := r.start("a")
		const count = 5000
		for id := int64(1); id <= count; id++ {
			r.node.grant(id, 5)
		}
		until(t, time.Second, "leases known", func() bool { return i.keepAlive(count).GetOutcome() == renewed })
		time.Sleep(time.Second)
		r.node.set(func(f *faults) { f.majority = true })
		time.Sleep(removal)
		require.Equal(t, unavailable, i.keepAlive(1).GetOutcome())
		require.False(t, i.instance.Serving())
		time.Sleep(30 * time.Second)
		leases, _, _ := r.node.count()
		require.Equal(t, count, leases)
		r.node.set(func(f *faults) { f.majority = false })
		until(t, time.Second, "the instance is back", i.instance.Serving)
		// Nobody could renew them, so they have their TTL again: some clients ask for the rest before they try.
		require.Equal(t, renewed, i.keepAlive(count).GetOutcome())
		time.Sleep(3 * time.Second)
		leases, _, _ = r.node.count()
		require.Equal(t, count, leases)
		until(t, 5*time.Second, "all others expired", func() bool { leases, _, _ := r.node.count(); return leases <= 1 })
		_, _, calls := r.node.count()
		require.LessOrEqual(t, calls, count/100, "many leases go in one call")
	})
}

// An unknown outcome of an expiry is settled, and while it is unknown nothing is acknowledged.
func TestUnknownOutcome(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		i := r.start("a")
		r.node.grant(7, 3)
		r.node.set(func(f *faults) { f.outcomes = true })
		time.Sleep(2900 * time.Millisecond)
		r.node.set(func(f *faults) { f.deaf = true })
		until(t, 5*time.Second, "expired", func() bool { _, ok := r.node.gone(7); return ok })
		require.NotEqual(t, renewed, i.keepAlive(7).GetOutcome())
		r.node.set(func(f *faults) { f.outcomes, f.deaf = false, false })
		until(t, 2*time.Second, "settled", func() bool { return i.keepAlive(7).GetOutcome() == notFound })
	})
}

// Messages about a client's revoke.
const (
	done   = leasev1.Outcome_OUTCOME_DONE
	stop   = leasev1.Ask_ASK_STOP
	resume = leasev1.Ask_ASK_RESUME
)

func TestEventsAreAnnounced(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		var mu sync.Mutex
		var got []string
		listener := r.bus.Connect()
		defer func() { require.NoError(t, listener.Close()) }()
		_, err := listener.Subscribe(fmt.Sprintf("holdfast.%016x.lease.events", clusterID), func(m bus.Message) {
			event := &leasev1.Event{}
			if err := event.UnmarshalVT(m.Payload); err != nil {
				panic(err)
			}
			mu.Lock()
			defer mu.Unlock()
			got = append(got, fmt.Sprintf("%s %s %d %x", event.GetInstance(), event.GetKind(), event.GetLease(), event.GetClusterId()))
		}, func(bus.Cause) {})
		require.NoError(t, err)
		r.start("a")
		r.node.grant(7, 3)
		r.node.grant(8, 60)
		r.node.revoke(8)
		time.Sleep(10 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		require.Equal(t, []string{
			"a KIND_GRANTED 7 abc", "a KIND_GRANTED 8 abc", "a KIND_REVOKED 8 abc", "a KIND_EXPIRING 7 abc", "a KIND_EXPIRED 7 abc",
		}, got)
	})
}

func TestHealth(t *testing.T) {
	inBubble(t, true, func(t *testing.T, r *rig) {
		i := r.launch("a", true)
		get := func() int {
			recorder := httptest.NewRecorder()
			i.instance.HTTP(nil).ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/health", http.NoBody))
			return recorder.Code
		}
		time.Sleep(time.Second)
		require.Equal(t, http.StatusServiceUnavailable, get())
		i.cut.Store(false)
		until(t, 3*time.Second, "healthy", func() bool { return get() == http.StatusOK })
	})
}
