package reachability

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// The member at the proxy's site applies nothing, so only the proxy knows of the calls that it has acknowledged
// on another connection.
func TestWatchesCoverWhatTheirProxyHasAcknowledged(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		writer, watcher, ctx := s.client(1), s.client(1), bounded(t)
		put := func() int64 {
			response, err := writer.Put(ctx, "k", "")
			require.NoError(t, err)
			return response.Header.Revision
		}
		first := put()
		idle := watcher.Watch(ctx, "idle", clientv3.WithCreatedNotify())
		require.True(t, (<-idle).Created)
		machine := world.Current().Machine(harness.Members(s.Cluster)[1])
		machine.SetDiskHangs(true)
		defer machine.SetDiskHangs(false)

		before := put()
		fromNow := watcher.Watch(ctx, "k", clientv3.WithCreatedNotify())
		require.Equal(t, before, (<-fromNow).Header.Revision)

		after := put()
		require.NoError(t, watcher.RequestProgress(ctx))
		time.Sleep(s.trip) // simulated; a response from the member's own state would arrive meanwhile
		machine.SetDiskHangs(false)
		require.Equal(t, after, (<-idle).Header.Revision)
		require.Equal(t, after, (<-fromNow).Events[0].Kv.ModRevision)

		machine.SetDiskHangs(true)
		_, err := writer.Compact(ctx, after)
		require.NoError(t, err)
		compacted := <-watcher.Watch(ctx, "k", clientv3.WithRev(first))
		require.ErrorIs(t, compacted.Err(), rpctypes.ErrCompacted)
	})
}

// Kubernetes makes a linearizable read, and then needs a progress notification at its revision.
func TestOneProgressRequestCoversARead(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond, "--early-commit=false")
		writer, reader, ctx := s.client(0), s.client(1), bounded(t)
		idle := reader.Watch(ctx, "idle", clientv3.WithCreatedNotify())
		require.True(t, (<-idle).Created)
		for range 5 {
			put, err := writer.Put(ctx, "k", "")
			require.NoError(t, err)
			_, err = reader.Get(ctx, "k")
			require.NoError(t, err)
			require.NoError(t, reader.RequestProgress(ctx))
			require.Equal(t, put.Header.Revision, (<-idle).Header.Revision)
		}
	})
}

// The permission is checked by a quorum before the first event, which neither request waits for.
func TestWatchesWithAuthTakeNoRoundTrip(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		harness.EnableAuth(t, s.client(0), "secret")
		for _, name := range s.serving {
			client := harness.Login(t, "root", "secret", s.ClientURL(name))
			require.True(t, (<-client.Watch(bounded(t), "keeps the stream open", clientv3.WithCreatedNotify())).Created)
			for _, call := range []string{"watch", "progress"} {
				require.InDelta(t, 0, s.tripsOf(s.lone(client), call), slack, "%s at %s", call, name)
			}
		}
	})
}
