package app_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/watch-hub/app"
)

// rig is a real hub before fake consensus nodes, all in a bubble with its own time.
type rig struct {
	t      *testing.T
	world  *world
	memory *bus.Memory
	nodes  map[uint64]*inprocess.Conn
	hub    *inprocess.Conn
	reg    *prometheus.Registry
	stop   context.CancelFunc
	ended  chan error
	// open counts the connections to each node.
	open [3]atomic.Int64
}

// wire is a direct connection whose owner closes it.
type wire struct {
	*inprocess.Conn
	open *atomic.Int64
}

func (w wire) Close() error {
	w.open.Add(-1)
	return nil
}

// inBubble runs a test with a hub; before it starts, prepare may change the world.
func inBubble(t *testing.T, withBus bool, prepare func(*world), test func(*rig)) {
	t.Helper()
	bubble(t, withBus, nil, prepare, test)
}

// inBubbleTraced is inBubble with a bus and a tracer.
func inBubbleTraced(t *testing.T, tracers trace.TracerProvider, test func(*rig)) {
	t.Helper()
	bubble(t, true, tracers, nil, test)
}

func bubble(t *testing.T, withBus bool, tracers trace.TracerProvider, prepare func(*world), test func(*rig)) {
	t.Helper()
	testutil.Simulate(t, func(t *testing.T) {
		r := &rig{
			t: t, memory: bus.NewMemory(bus.Limits{}), nodes: map[uint64]*inprocess.Conn{}, hub: inprocess.New("hub"),
			reg: prometheus.NewRegistry(),
		}
		deps := app.Dependencies{Logger: slog.New(slog.DiscardHandler), Metrics: r.reg, Dial: r.dial, Tracers: tracers}
		var publisher bus.Bus
		if withBus {
			publisher, deps.Bus = r.memory.Connect(), r.memory.Connect()
		}
		r.world = newWorld(publisher)
		for id := uint64(1); id <= 2; id++ {
			r.nodes[id] = inprocess.New(address(id))
			consensusv1.RegisterConsensusServer(r.nodes[id], &node{world: r.world, id: id})
		}
		if prepare != nil {
			prepare(r.world)
		}
		cfg := app.NewConfig()
		cfg.Name, cfg.Address, cfg.ConsensusEndpoints = "hub1", "hub1:2380", []string{"http://" + address(1)}
		cfg.WatchBufferBytes = 1 << 20
		h, err := app.New(cfg, deps)
		require.NoError(t, err)
		h.Register(r.hub)
		ctx, cancel := context.WithCancel(t.Context())
		r.stop, r.ended = cancel, make(chan error, 1)
		go r.world.beat(ctx)
		go func() { r.ended <- lifecycle.NewGroup(deps.Logger, 0, h.Parts()...).Run(ctx) }()
		r.eventually(h.Following)
		test(r)
		cancel()
		require.NoError(t, <-r.ended)
		r.hub.Close()
		for _, n := range r.nodes {
			n.Close()
		}
		for _, b := range []bus.Bus{publisher, deps.Bus} {
			if b != nil {
				require.NoError(t, b.Close())
			}
		}
	})
}

func (r *rig) dial(address string) (cluster.Conn, error) {
	for id, conn := range r.nodes {
		if address == fmt.Sprintf("n%d:2380", id) {
			r.open[id].Add(1)
			return wire{conn, &r.open[id]}, nil
		}
	}
	return nil, status.Error(codes.Unavailable, "no such node")
}

// eventually waits for a condition, in the bubble's time.
func (r *rig) eventually(condition func() bool) {
	r.t.Helper()
	for range 2000 {
		synctest.Wait()
		if condition() {
			return
		}
		time.Sleep(5 * time.Millisecond)
	}
	require.Fail(r.t, "the condition did not come true within ten seconds")
}

func (r *rig) client(name string) *client {
	c := newClient(r.t, r.hub, name)
	go c.receive()
	return c
}

// sees waits until a registration is live at or above a revision and has got exactly these.
func (r *rig) sees(c *client, id uint64, revision int64, want ...string) {
	r.t.Helper()
	r.eventually(func() bool {
		_, joined, position := c.at(id)
		return joined && position >= revision
	})
	got, _, _ := c.at(id)
	require.Equal(r.t, want, got)
}

func (r *rig) metric(name, label string) float64 {
	r.t.Helper()
	families, err := r.reg.Gather()
	require.NoError(r.t, err)
	sum := 0.0
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == name && (label == "" || (len(m.GetLabel()) > 0 && m.GetLabel()[0].GetValue() == label)) {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

func all(id uint64, next int64) *watchv1.Registration {
	return &watchv1.Registration{Id: id, Key: []byte("a"), RangeEnd: []byte("z"), NextRevision: next}
}
