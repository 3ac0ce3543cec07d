package fanout

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// transfer is how long a delivery of a largeHub takes to arrive.
const transfer = 8 * time.Second

// largeHub is a hub, and the connection to it, that answers each registration with a very large revision 10.
type largeHub struct {
	watchv1.UnimplementedHubServer
	*inprocess.Conn
	registered atomic.Int64
}

func newLargeHub() *largeHub {
	h := &largeHub{Conn: inprocess.New("hub")}
	watchv1.RegisterHubServer(h.Conn, h)
	healthpb.RegisterHealthServer(h.Conn, health.NewServer())
	return h
}

func (h *largeHub) Watch(stream watchv1.Hub_WatchServer) error {
	requests := make(chan *watchv1.HubRequest)
	go func() {
		defer close(requests)
		for {
			request, err := stream.Recv()
			if err != nil {
				return
			}
			requests <- request
		}
	}()
	response := &watchv1.HubResponse{LiveFrom: 9, LiveTo: 9}
	for {
		if err := stream.Send(response); err != nil {
			return err
		}
		response = &watchv1.HubResponse{LiveFrom: 9, LiveTo: 9}
		select {
		case request, ok := <-requests:
			if !ok {
				return nil
			}
			for _, r := range request.GetRegister() {
				h.registered.Add(1)
				response.Deliveries = append(response.Deliveries, &watchv1.Delivery{From: 9, To: 10, Registrations: []uint64{r.GetId()}, Revisions: []*feedv1.Revision{
					{Revision: 10, Events: []*feedv1.Event{{Key: r.GetKey(), Deleted: true}}},
				}})
			}
		case <-time.After(time.Second):
		}
	}
}

// Close is of cluster.Conn.
func (h *largeHub) Close() error { return nil }

func (h *largeHub) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := h.Conn.NewStream(ctx, desc, method, opts...)
	return slowly{stream}, err
}

// slowly is a stream on which deliveries take their time, and all that follows waits behind them.
type slowly struct{ grpc.ClientStream }

func (s slowly) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if response, ok := m.(*watchv1.HubResponse); ok && len(response.GetDeliveries()) > 0 {
		select {
		case <-time.After(transfer):
		case <-s.Context().Done():
			return s.Context().Err()
		}
	}
	return err
}

// A revision that takes long to arrive, as one that deleted a million keys, is waited for: another hub would be no faster.
func TestAHubThatSendsIsNotSilent(t *testing.T) {
	for _, count := range []int{1, 2} {
		testutil.Simulate(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			hubs, table := map[string]*largeHub{}, &routing.Table{}
			for _, name := range []string{"a", "b"}[:count] {
				hubs[name] = newLargeHub()
				defer hubs[name].Conn.Close()
				table.Hubs = append(table.Hubs, routing.Hub{Name: name, Run: 1, Address: name})
			}
			log := slog.New(slog.DiscardHandler)
			h := NewHubs(HubsConfig{
				Pool:     cluster.NewPool(func(address string) (cluster.Conn, error) { return hubs[address], nil }),
				Topology: topology.New(topology.Config{Log: log}), Log: log,
			})
			h.ctx = ctx
			barriers := NewBarriers(func(context.Context) (watch.Barrier, error) {
				return watch.Barrier{Header: wire.Header{Revision: 9}}, nil
			})
			server := newServer(Config{Hubs: h, Log: log, Quorum: barriers, Limits: watch.DefaultLimits()})
			c := &client{ctx: ctx, requests: make(chan *pb.WatchRequest), sent: make(chan *wire.Frame, 8)}
			go func() { _ = server.Serve(c, nil, func(revision int64) int64 { return revision }, unguarded) }()
			c.requests <- createRequest(t, "a")
			c.requests <- createRequest(t, "a")
			for begun := time.Now(); len(c.sent) < 4 && time.Since(begun) < 3*transfer; time.Sleep(checkInterval) {
				h.reconcile(table)
			}
			require.Len(t, c.sent, 4, "both are created and have their event")
			registered := int64(0)
			for _, hub := range hubs {
				registered += hub.registered.Load()
			}
			require.EqualValues(t, 2, registered)
			cancel()
			h.running.Wait()
		})
	}
}
