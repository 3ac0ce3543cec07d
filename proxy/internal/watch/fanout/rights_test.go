package fanout

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// fakeGuard permits everything until rights is set.
type fakeGuard struct {
	rights      atomic.Pointer[watch.Rights]
	unconfirmed atomic.Bool
	changed     func()
}

func unguarded(func()) Guard { return &fakeGuard{} }

func (g *fakeGuard) Current(held *watch.Rights) bool              { return held == g.rights.Load() }
func (g *fakeGuard) Confirmed() bool                              { return !g.unconfirmed.Load() }
func (g *fakeGuard) Fetch(context.Context) (*watch.Rights, error) { return g.rights.Load(), nil }
func (g *fakeGuard) ExtendToken(context.Context)                  {}
func (g *fakeGuard) Close()                                       {}

// guarded is a stream with watches on the keys a and b.
type guarded struct {
	*client
	t      *testing.T
	server *Server
	guard  fakeGuard
	ended  chan error
}

func newGuarded(ctx context.Context, t *testing.T) *guarded {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	g := &guarded{t: t, ended: make(chan error, 1), client: &client{ctx: ctx, requests: make(chan *pb.WatchRequest), sent: make(chan *wire.Frame, 8)}}
	g.server = newServer(Config{
		Hubs: NewHubs(HubsConfig{Topology: topology.New(topology.Config{Log: log}), Log: log}), Log: log,
		Limits: watch.DefaultLimits(),
		Quorum: NewBarriers(func(context.Context) (watch.Barrier, error) {
			return watch.Barrier{Header: wire.Header{Revision: 9}}, nil
		}),
	})
	g.guard.rights.Store(&watch.Rights{Readable: api.AllKeys()})
	go func() { //nolint:contextcheck // the stream carries ctx
		g.ended <- g.server.Serve(g.client, nil, func(revision int64) int64 { return revision }, func(changed func()) Guard {
			g.guard.changed = changed
			return &g.guard
		})
	}()
	for _, key := range []string{"a", "b"} {
		g.requests <- createRequest(t, key)
		require.False(t, g.next().GetCanceled())
	}
	return g
}

// next returns the next response, or nil if there is none now.
func (g *guarded) next() *pb.WatchResponse {
	if synctest.Wait(); len(g.sent) == 0 {
		return nil
	}
	response := &pb.WatchResponse{}
	require.NoError(g.t, proto.Unmarshal((<-g.sent).Data, response))
	return response
}

func (g *guarded) permit(keys ...api.Range) {
	g.guard.rights.Store(&watch.Rights{Readable: api.MergeRanges(keys)})
	g.guard.changed()
}

// deliver gives each watch one event, as a hub would.
func (g *guarded) deliver() {
	hubs := g.server.config.Hubs
	hubs.mu.Lock()
	registrations := maps.Clone(hubs.waiting)
	hubs.mu.Unlock()
	require.Len(g.t, registrations, 2)
	revisions := []*feedv1.Revision{{Revision: 10, Events: []*feedv1.Event{{}}}}
	events := wire.EncodeEvents(revisions, false, math.MaxInt, nil)
	for id, r := range registrations {
		r.owner.with(true, func(c *watch.Core) { c.Deliver(r.Watch, id, 9, 10, events) })
	}
}

func TestARevokedWatchLosesItsBufferedEvents(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		g := newGuarded(t.Context(), t)
		g.guard.unconfirmed.Store(true)
		g.deliver()
		time.Sleep(requestTimeout / 2)
		require.Nil(t, g.next(), "events wait for confirmation")

		g.permit(api.Range{Key: "b"})
		synctest.Wait()
		g.guard.unconfirmed.Store(false)
		time.Sleep(progressPoll)
		events, canceled := g.next(), g.next()
		require.EqualValues(t, 1, events.GetWatchId())
		require.Len(t, events.GetEvents(), 1)
		require.Zero(t, canceled.GetWatchId())
		require.Equal(t, rpctypes.ErrGRPCPermissionDenied.Error(), canceled.GetCancelReason())
		require.Nil(t, g.next())

		g.requests <- createRequest(t, "a")
		refused := g.next()
		require.True(t, refused.GetCreated() && refused.GetCanceled())
		g.permit()
		require.True(t, g.next().GetCanceled())
		require.Empty(t, g.ended, "the stream stays open")
	})
}

func TestOnlyWaitingEventsEndAnUnconfirmedStream(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		g := newGuarded(t.Context(), t)
		g.guard.unconfirmed.Store(true)
		time.Sleep(time.Hour)
		require.Empty(t, g.ended, "a lost quorum ends no watch")
		g.deliver()
		began := time.Now()
		require.Equal(t, errUnconfirmed, <-g.ended)
		require.InDelta(t, requestTimeout, time.Since(began), float64(2*progressPoll))
		require.Nil(t, g.next())
	})
}

func TestTheGoClientReconnectsToLearnWhyItsWatchesEnded(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		g := newGuarded(metadata.NewIncomingContext(t.Context(), metadata.Pairs(rpctypes.MetadataClientAPIVersionKey, "3.7")), t)
		g.permit(api.Range{Key: "b"})
		require.True(t, g.next().GetCanceled(), "a reconnection would disturb the other watch")
		g.permit()
		require.Equal(t, errRightsChanged, <-g.ended)
	})
}

func TestAPythonClientLosesItsStreamWithARevokedWatch(t *testing.T) {
	for header, agent := range map[string]string{
		"user-agent": "grpc-python/1.51.1 grpc-c/29.0.0", "grpcgateway-user-agent": "Patroni/3.0.2 Python/3.11.2 Linux",
	} {
		testutil.Simulate(t, func(t *testing.T) {
			g := newGuarded(metadata.NewIncomingContext(t.Context(), metadata.Pairs(header, agent)), t)
			g.permit(api.Range{Key: "a"}, api.Range{Key: "b"})
			require.Nil(t, g.next())
			require.Empty(t, g.ended)
			g.permit(api.Range{Key: "b"})
			require.True(t, g.next().GetCanceled())
			synctest.Wait()
			require.Len(t, g.ended, 1)
			require.Equal(t, errRightsChanged, <-g.ended)
		})
	}
}

// The barrier of the new watch shows that its permission was revoked. Cancelling it would end this client's stream.
func TestAPythonClientKeepsItsWatchesIfANewOneIsRefused(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		g := newGuarded(metadata.NewIncomingContext(t.Context(), metadata.Pairs("user-agent", "grpc-python")), t)
		g.server.config.Known = func() (watch.Barrier, bool) {
			return watch.Barrier{Header: wire.Header{Revision: 9}, Source: watch.FromMember}, true
		}
		g.server.config.Quorum = NewBarriers(func(context.Context) (watch.Barrier, error) {
			g.guard.rights.Store(&watch.Rights{Readable: api.MergeRanges([]api.Range{{Key: "a"}, {Key: "b"}})})
			return watch.Barrier{Header: wire.Header{Revision: 9}}, nil
		})
		request := createRequest(t, "c")
		request.GetCreateRequest().StartRevision = 5
		g.requests <- request
		refused := g.next()
		require.True(t, refused.GetCreated() && refused.GetCanceled(), refused)
		require.Nil(t, g.next())
		require.Empty(t, g.ended)
	})
}
