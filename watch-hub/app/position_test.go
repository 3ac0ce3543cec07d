package app_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/bus"
)

// An idle hub sends heartbeats so that a proxy can leave a hub that has gone silent. They do not
// pile up for a proxy that does not read.
func TestIdleProxyHearsOfItsHub(t *testing.T) {
	inBubble(t, true, nil, func(r *rig) {
		c := newClient(r.t, r.hub, "idle")
		last := time.Now()
		for range 10 {
			response, err := c.stream.Recv()
			require.NoError(t, err)
			require.LessOrEqual(t, time.Since(last), time.Second)
			last = time.Now()
			c.mu.Lock()
			c.take(response)
			ack := c.taken
			c.mu.Unlock()
			require.NoError(t, c.stream.Send(&watchv1.HubRequest{Taken: ack}))
		}
		c.watch(all(1, 1))
		r.world.put("k")
		go c.receive()
		r.sees(c, 1, 1, "k=v1")
	})
}

// A proxy that asks all the time still hears where its hub stands, and not only that its requests were taken: else it would never leave one
// that has lost its feed.
func TestBusyProxyHearsWhereItsHubStands(t *testing.T) {
	inBubble(t, true, nil, func(r *rig) {
		c := newClient(r.t, r.hub, "busy")
		done := make(chan struct{})
		defer close(done)
		go func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(200 * time.Millisecond):
				}
				c.mu.Lock()
				c.sent++
				ack := c.taken
				c.mu.Unlock()
				if c.stream.Send(&watchv1.HubRequest{Cancel: []uint64{1 << 40}, Taken: ack}) != nil {
					return
				}
			}
		}()
		for last, words := time.Now(), 0; words < 5; {
			response, err := c.stream.Recv()
			require.NoError(t, err)
			require.LessOrEqual(t, time.Since(last), 3*time.Second)
			c.mu.Lock()
			c.take(response)
			c.mu.Unlock()
			if !response.GetMarkAlone() {
				last = time.Now()
				words++
			}
		}
	})
}

// Changes of other keys cost a proxy ten responses a second, and who waits for one of them does not wait for the next of those.
func TestUnwatchedChangesAreReportedRarely(t *testing.T) {
	inBubble(t, true, nil, func(r *rig) {
		c := r.client("proxy1")
		c.watch(&watchv1.Registration{Id: 1, Key: []byte("other"), NextRevision: 1})
		r.sees(c, 1, 0)
		before := c.responses()
		r.write(3 * time.Second)
		require.InDelta(t, 30, c.responses()-before, 2)
		for ahead := range int64(3) {
			wanted := r.world.put("k") + ahead
			synctest.Wait()
			require.NoError(t, c.stream.Send(&watchv1.HubRequest{WantedRevision: wanted}))
			for range ahead {
				synctest.Wait()
				r.world.put("k")
			}
			synctest.Wait()
			_, _, position := c.at(1)
			require.Equal(t, wanted, position)
		}
	})
}

// While somebody watches, nodes hear it: at once, and each second.
func TestNodesHearThatSomebodyWatches(t *testing.T) {
	inBubble(t, true, nil, func(r *rig) {
		var words atomic.Int64
		subject := fmt.Sprintf("holdfast.%016x.watched", uint64(clusterID))
		subscription, err := r.memory.Connect().Subscribe(subject, func(bus.Message) { words.Add(1) }, func(bus.Cause) {})
		require.NoError(r.t, err)
		defer func() { require.NoError(r.t, subscription.Unsubscribe()) }()
		c := r.client("proxy1")
		synctest.Sleep(5 * time.Second)
		require.Zero(r.t, words.Load())
		c.watch(all(1, 1))
		synctest.Wait()
		require.EqualValues(r.t, 1, words.Load())
		synctest.Sleep(5 * time.Second)
		require.InDelta(r.t, 5, words.Load()-1, 1) // they are said at ticks
		c.unwatch(1)
		synctest.Wait()
		before := words.Load()
		synctest.Sleep(5 * time.Second)
		require.Equal(r.t, before, words.Load())
	})
}
