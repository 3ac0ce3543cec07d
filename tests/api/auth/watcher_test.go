package auth

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// arrival is a watch response, or the error that ended the stream.
type arrival struct {
	*pb.WatchResponse
	err error
	at  time.Time
}

// watchStream reads a stream continuously, and records when each response arrived.
type watchStream struct {
	stream   pb.Watch_WatchClient
	arrivals chan arrival
}

func openWatchStream(t *testing.T, c client) *watchStream {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	w := &watchStream{stream: try(c.Watch(ctx)).ok(t), arrivals: make(chan arrival, 1024)}
	go func() {
		for err := error(nil); err == nil; {
			var response *pb.WatchResponse
			response, err = w.stream.Recv()
			select {
			case w.arrivals <- arrival{response, err, time.Now()}:
			case <-ctx.Done():
			}
		}
	}()
	return w
}

// watchPrefix opens a stream with one watch.
func watchPrefix(t *testing.T, c client, prefix string) *watchStream {
	t.Helper()
	w := openWatchStream(t, c)
	w.add(t, prefix)
	return w
}

func (w *watchStream) next(t *testing.T) arrival {
	t.Helper()
	select {
	case a := <-w.arrivals:
		require.NoError(t, a.err)
		return a
	case <-time.After(timeout):
		require.FailNow(t, "timed out waiting for a watch response")
		return arrival{}
	}
}

// add creates a watch on a prefix and returns its ID.
func (w *watchStream) add(t *testing.T, prefix string) int64 {
	t.Helper()
	require.NoError(t, w.stream.Send(createWatch(prefix, endOf(prefix))))
	a := w.next(t)
	require.True(t, a.GetCreated() && !a.GetCanceled(), "%v", a.WatchResponse)
	return a.GetWatchId()
}

// refused checks that a new watch is refused.
func (w *watchStream) refused(t *testing.T, request *pb.WatchRequest, reason error) {
	t.Helper()
	require.NoError(t, w.stream.Send(request))
	a := w.next(t)
	require.True(t, a.GetCreated() && a.GetCanceled(), "%v", a.WatchResponse)
	require.Equal(t, reason.Error(), a.GetCancelReason())
}

// receives checks that the next responses hold exactly the keys, and returns when the first arrived.
func (w *watchStream) receives(t *testing.T, keys ...string) (first time.Time) {
	t.Helper()
	var got []string
	for len(got) < len(keys) {
		a := w.next(t)
		require.NotEmpty(t, a.GetEvents(), "%v", a.WatchResponse)
		if len(got) == 0 {
			first = a.at
		}
		for _, event := range a.GetEvents() {
			got = append(got, string(event.GetKv().GetKey()))
		}
	}
	require.Equal(t, keys, got)
	return first
}

// cancelled checks that the next response cancels the stream's first watch, and returns when it arrived.
func (w *watchStream) cancelled(t *testing.T, reason error) time.Time {
	t.Helper()
	a := w.next(t)
	require.True(t, a.GetCanceled() && a.GetWatchId() == 0, "%v", a.WatchResponse)
	require.Equal(t, reason.Error(), a.GetCancelReason())
	return a.at
}
