package fanout

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// client is the other end of a stream.
type client struct {
	grpc.ServerStream
	ctx      context.Context //nolint:containedctx // of the stream
	requests chan *pb.WatchRequest
	sent     chan *wire.Frame
}

func (c *client) Context() context.Context { return c.ctx }

func (c *client) RecvMsg(m any) error {
	select {
	case request := <-c.requests:
		data, err := proto.Marshal(request)
		m.(*wire.Frame).Data = data //nolint:forcetypeassert // the server takes frames alone
		return err
	case <-c.ctx.Done():
		return io.ErrUnexpectedEOF
	}
}

func (c *client) SendMsg(m any) error {
	select {
	case c.sent <- m.(*wire.Frame): //nolint:forcetypeassert // the server sends frames alone
		return nil
	case <-c.ctx.Done():
		return c.ctx.Err()
	}
}

// newServer returns a Server with a default budget. All its streams count as one client that cannot be disconnected.
// It takes every barrier from config.Quorum.
func newServer(config Config) *Server {
	config.Known = func() (watch.Barrier, bool) { return watch.Barrier{}, false }
	config.Nearest = config.Quorum
	config.Memory = NewMemory(nil, &unsent.Tracker{})
	config.Memory.ClientOf = func(context.Context) memory.Client { return memory.Client{} }
	config.Memory.ConnOf = func(context.Context) *unsent.Conn { return &unsent.Conn{} }
	return NewServer(config)
}

// newCore returns the state of a stream that only the default limits restrict.
func newCore(hubs *Hubs) *watch.Core {
	return watch.NewCore(watch.DefaultLimits(), unlimited{}, hubs.newID)
}

type unlimited struct{}

func (unlimited) Admit(*wire.Events, watch.Need) bool { return true }
func (unlimited) Turn(int) bool                       { return true }
func (unlimited) EndTurn()                            {}

const requestTimeout = 7 * time.Second

// serve serves a stream to a client that is sent so many responses before it reads one. While leader is false barriers fail.
func serve(t *testing.T, unread int, leader *bool) (server *Server, c *client, ended <-chan error) {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	server = newServer(Config{
		Hubs: NewHubs(HubsConfig{Topology: topology.New(topology.Config{Log: log}), Log: log}), Log: log,
		Limits: watch.DefaultLimits(),
		Quorum: NewBarriers(func(context.Context) (watch.Barrier, error) {
			if *leader {
				return watch.Barrier{Header: wire.Header{Revision: 9}}, nil
			}
			time.Sleep(requestTimeout)
			return watch.Barrier{}, rpctypes.ErrGRPCTimeout
		}),
	})
	c = &client{ctx: t.Context(), requests: make(chan *pb.WatchRequest), sent: make(chan *wire.Frame, unread)}
	result := make(chan error, 1)
	go func() { result <- server.Serve(c, nil, func(revision int64) int64 { return revision }, unguarded) }()
	return server, c, result
}

// A watch that cannot be created ends its stream, so that the client goes elsewhere with all its watches.
func TestAStreamEndsWhereNoWatchCanBeCreated(t *testing.T) {
	t.Run("one waits", func(t *testing.T) { endsWithout(t, 1) })
	t.Run("more wait than are read", func(t *testing.T) { endsWithout(t, backlogMax+2) })
}

// endsWithout asks for watches without a leader.
func endsWithout(t *testing.T, watches int) {
	t.Helper()
	testutil.Simulate(t, func(t *testing.T) {
		leader := true
		server, c, ended := serve(t, 8, &leader)
		c.requests <- createRequest(t, "a")
		synctest.Wait()
		require.Len(t, c.sent, 1)
		leader = false
		for range watches {
			c.requests <- createRequest(t, "b")
		}
		synctest.Sleep(requestTimeout - 1)
		require.Empty(t, ended, "a leader may still come")
		synctest.Sleep(time.Nanosecond)
		require.Len(t, ended, 1)
		require.Equal(t, rpctypes.ErrGRPCTimeout, <-ended)
		require.Len(t, c.sent, 1)
		require.Empty(t, server.config.Hubs.waiting, "nothing is left of its watches")
	})
}

// A watch whose cancellation waited behind its creation leaves nothing at a hub.
func TestAWatchCancelledBehindItsCreationIsLetGo(t *testing.T) {
	c := newChoices(t.Context())
	c.ctx = t.Context()
	server := newServer(Config{Hubs: c.Hubs})
	cs := &clientStream{server: server, core: newCore(c.Hubs)}
	cs.task.init(server.workerPool, func() (more, ok bool) { return false, true })
	cs.with(true, func(core *watch.Core) {
		core.Request(createRequest(t, "a"))
		core.Request(createRequest(t, "b"))
		core.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 0}}})
		core.BarrierDone(core.AwaitingBarrier(), watch.Barrier{Header: wire.Header{Revision: 9}})
	})
	c.reconcile(&routing.Table{Hubs: []routing.Hub{c.a}})
	placement := c.links[c.a].registrations()
	require.Len(t, placement, 1)
	require.Equal(t, "b", placement[0].watch.Key)
	cs.close()
	require.Empty(t, c.links[c.a].registrations())
	require.Empty(t, c.waiting)
}

// A stream that always has something to send ends no later.
func TestABusyStreamEndsWhereNoWatchCanBeCreated(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		leader := true
		server, c, ended := serve(t, 0, &leader)
		c.requests <- createRequest(t, "a")
		<-c.sent
		leader = false
		c.requests <- createRequest(t, "b")
		synctest.Wait()
		watched := slices.Collect(maps.Values(server.config.Hubs.waiting))[0]
		began := time.Now()
		for revision := int64(10); time.Since(began) < 2*requestTimeout; revision++ {
			revisions := []*feedv1.Revision{{Revision: revision, Events: []*feedv1.Event{{Key: []byte("a")}}}}
			events := wire.EncodeEvents(revisions, false, math.MaxInt, nil)
			watched.owner.with(false, func(core *watch.Core) { core.Deliver(watched.Watch, watched.ID, revision-1, revision, events) })
			synctest.Wait()
			if revision%2 == 0 {
				continue // the client reads more slowly than events come
			}
			select {
			case <-c.sent:
			case err := <-ended:
				require.Equal(t, rpctypes.ErrGRPCTimeout, err)
				return
			}
			time.Sleep(requestTimeout / 100)
		}
		require.Fail(t, "the new watch is neither created nor refused")
	})
}

// A stream still accepts requests while more watches than the backlog limit have events pending.
func TestABusyStreamTakesRequests(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		const watches = backlogMax + 100
		leader := true
		server, c, _ := serve(t, 0, &leader)
		read := func() *pb.WatchResponse {
			synctest.Wait()
			frame, response := <-c.sent, &pb.WatchResponse{}
			require.NoError(t, proto.Unmarshal(slices.Concat(append([][]byte{frame.Data}, frame.Shared...)...), response))
			return response
		}
		for range watches {
			c.requests <- createRequest(t, "a")
			require.True(t, read().Created)
		}
		revisions := map[int64]int64{}
		change := func(watched request, id int64) {
			revision := max(9, revisions[id]) + 1
			revisions[id] = revision
			revisions := []*feedv1.Revision{{Revision: revision, Events: []*feedv1.Event{{Key: []byte("a")}}}}
			events := wire.EncodeEvents(revisions, false, math.MaxInt, nil)
			watched.owner.with(false, func(core *watch.Core) { core.Deliver(watched.Watch, watched.ID, revision-1, revision, events) })
		}
		registered := maps.Clone(server.config.Hubs.waiting) // the ids are those of the watches, from 1 on
		for id, watched := range registered {
			change(watched, int64(id)-1)
		}
		c.requests <- createRequest(t, "a")
		for range 2 * watches {
			response := read()
			if response.Created {
				return
			}
			change(registered[uint64(response.WatchId)+1], response.WatchId)
		}
		require.Fail(t, "the new watch is not created")
	})
}

// Without a leader, progress is reported as far as it is known. It is reported again when the watches reach what the
// proxy has acknowledged.
func TestProgressWithoutABarrier(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		leader := true
		server, c, ended := serve(t, 0, &leader)
		c.requests <- createRequest(t, "a")
		<-c.sent
		synctest.Wait()
		watched, feed := slices.Collect(maps.Values(server.config.Hubs.waiting))[0], &watch.Position{}
		watched.owner.with(false, func(core *watch.Core) { core.Joined(watched.Watch, watched.ID, 12, feed) })
		ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
		raiseRevision := func() int64 {
			response := &pb.WatchResponse{}
			require.NoError(t, proto.Unmarshal((<-c.sent).Data, response))
			return response.Header.Revision
		}
		leader = false
		began := time.Now()
		c.requests <- ask
		require.EqualValues(t, 12, raiseRevision())
		require.Equal(t, time.Duration(progressTimeout), time.Since(began))
		synctest.Sleep(requestTimeout)
		require.Empty(t, ended)

		server.config.Known = func() (watch.Barrier, bool) {
			return watch.Barrier{Header: wire.Header{Revision: 15}}, false
		}
		c.requests <- ask
		require.EqualValues(t, 12, raiseRevision())
		time.Sleep(requestTimeout)
		feed.Raise(15)
		require.EqualValues(t, 15, raiseRevision())
	})
}
