package overload

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// Each frozen client is sent a response that the proxy cannot take back. Together these are several times the budget.
func TestAReaderPassesFrozenWatchersOfLargeValues(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const frozen, revisions, first = 150, 30, 2
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		client := c.ClientAt(t, endpoint)
		for range revisions {
			_, err := client.Put(t.Context(), "history/key", string(make([]byte, 1_000_000)))
			require.NoError(t, err)
		}
		for i := range frozen {
			resume(t.Context(), t, endpoint, i, first+1+int64(i%(revisions-1)))
		}
		// A watch queues only when its hub has delivered, and a reader in the middle of the crowd would wait longer.
		var queued float64
		require.Eventually(t, func() bool {
			before := queued
			queued = waiting(t, endpoint, "watch_first_turns")
			return queued > frozen/2 && queued == before
		}, timeout, 100*time.Millisecond)
		began := time.Now()
		reader := resume(t.Context(), t, endpoint, frozen, first+1) // with a previous value, so that its turn is as large as theirs
		require.NoError(t, reader.readUpTo(first+1))
		require.Less(t, time.Since(began), 8*time.Second, "its first turn comes when the first frozen clients make room")
		began = time.Now()
		require.NoError(t, reader.readUpTo(first+revisions-1))
		require.Less(t, time.Since(began), 2*time.Second, "it no longer waits for them once it has shown that it reads")
	})
}

func waiting(t *testing.T, endpoint, queue string) float64 {
	t.Helper()
	return metric(t, endpoint, `holdfast_queue_waiting{queue="`+queue+`"}`)
}

func held(t *testing.T, endpoint, holder string) float64 {
	t.Helper()
	return metric(t, endpoint, `holdfast_memory_held_bytes{holder="`+holder+`"}`)
}

// The deletion with its previous values exceeds every queue. The watches have different ranges, so they share no events.
func TestWatchersOfALargeRevisionTakeTurns(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const keys, valueBytes = 52, 1 << 20
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		client := c.ClientAt(t, endpoint)
		for key := range keys {
			_, err := client.Put(t.Context(), fmt.Sprint("history/", key), string(make([]byte, valueBytes)))
			require.NoError(t, err)
		}
		watches := make([]*resumed, 3)
		for i := range watches {
			watches[i] = resume(t.Context(), t, endpoint, i, keys+2)
		}
		_, err := client.Delete(t.Context(), "history/", clientv3.WithPrefix())
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			return waiting(t, endpoint, "large_revisions") == float64(len(watches)-1)
		}, 4*time.Second, 10*time.Millisecond)
		require.InEpsilon(t, keys*valueBytes, held(t, endpoint, "large_revisions"), 0.01)
		require.Zero(t, held(t, endpoint, "watch_events")+held(t, endpoint, "watch_first_turns")+held(t, endpoint, "watch_catch_up"))

		var group errgroup.Group
		for _, watch := range watches {
			group.Go(func() error {
				response, err := watch.stream.Recv()
				for _, event := range response.GetEvents() {
					if len(event.GetPrevKv().GetValue()) != valueBytes {
						return fmt.Errorf("%s lacks its previous value", event.GetKv().GetKey())
					}
				}
				if err == nil && len(response.GetEvents()) != keys {
					return fmt.Errorf("got %d events", len(response.GetEvents()))
				}
				return err
			})
		}
		require.NoError(t, group.Wait())
		require.Eventually(t, func() bool { return held(t, endpoint, "large_revisions") == 0 }, timeout, 10*time.Millisecond)
	})
}

// The unsent fragments of the large revision fill the reader's buffer, so it needs another turn for the small event that
// follows. The frozen clients have queued for the large revision by then, and each holds it until it is disconnected.
func TestAReaderPassesFrozenWatchersAfterALargeRevision(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const frozen, keys, deletion = 3, 27, 29
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		client := c.ClientAt(t, endpoint)
		for key := range keys {
			_, err := client.Put(t.Context(), fmt.Sprint("history/", key), string(make([]byte, 1<<20)))
			require.NoError(t, err)
		}
		_, err := client.Delete(t.Context(), "history/", clientv3.WithPrefix())
		require.NoError(t, err)
		_, err = client.Put(t.Context(), "history/small", "value")
		require.NoError(t, err)
		reader := resumeWith(t.Context(), t, endpoint, 0, &pb.WatchCreateRequest{StartRevision: deletion, Fragment: true})
		require.Eventually(t, func() bool { return held(t, endpoint, "large_revisions") > 0 }, timeout, 10*time.Millisecond)
		for i := range frozen {
			resume(t.Context(), t, endpoint, 1+i, deletion)
		}
		require.Eventually(t, func() bool { return waiting(t, endpoint, "large_revisions") == frozen }, timeout, 10*time.Millisecond)

		began := time.Now()
		for events := 0; events < keys; {
			response, err := reader.stream.Recv()
			require.NoError(t, err)
			events += len(response.GetEvents())
		}
		reader.next++
		require.NoError(t, reader.readUpTo(deletion+1))
		require.Less(t, time.Since(began), time.Second)
	})
}
