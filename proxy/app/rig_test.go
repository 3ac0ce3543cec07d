package app_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/proxy/app"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/services/testutil/hosttest"
)

func TestMain(m *testing.M) {
	hosttest.Install(0) // the checks of /readyz wait for a shared call in a sync.Once
	testutil.MainWithoutLeaks(m)
}

// directly serves in this process; addresses are names.
type directly struct {
	mu    sync.Mutex
	conns map[string]*inprocess.Conn
}

func (d *directly) serve(t *testing.T, register func(grpc.ServiceRegistrar)) (string, func()) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	address := fmt.Sprintf("direct-%d:1", len(d.conns))
	conn := inprocess.New(address)
	register(conn)
	d.conns[address] = conn
	t.Cleanup(conn.Close)
	return address, conn.Close
}

// borrowed is a direct connection that its user does not own.
type borrowed struct{ *inprocess.Conn }

func (borrowed) Close() error { return nil }

func (d *directly) dial(address string) (cluster.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if conn, ok := d.conns[address]; ok {
		return borrowed{conn}, nil
	}
	return nil, errRefused
}

// rig is a proxy with a fake world behind it and a client in front.
type rig struct {
	t       *testing.T
	world   *world
	binding binding
	dial    func(string) (cluster.Conn, error)
	nodes   []*node
	client  *grpc.ClientConn
	proxy   *app.Proxy
	config  *app.Config
	tracers trace.TracerProvider
	stop    func() // asks the proxy to end
}

// simulate runs a test in simulated time. The read barrier of a new watch may outlive the proxy until its
// timeout, so time passes before the check for leaked goroutines.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	testutil.Simulate(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(10 * time.Second) })
		test(t)
	})
}

// eachBinding runs a test in simulated time, over both bindings of the contracts.
func eachBinding(t *testing.T, test func(t *testing.T, r *rig)) {
	t.Helper()
	for name, newRig := range bindings {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) { test(t, newRig(t)) })
		})
	}
}

// eachBindingOnSockets is eachBinding in real time, for a test that needs the kernel's sockets.
func eachBindingOnSockets(t *testing.T, test func(t *testing.T, r *rig)) {
	t.Helper()
	t.Parallel()
	for name, newRig := range bindings {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newRig(t))
		})
	}
}

var bindings = map[string]func(*testing.T) *rig{"grpc": newGRPCRig, "direct": newDirectRig}

func newGRPCRig(t *testing.T) *rig {
	t.Helper()
	return &rig{t: t, world: newWorld(), binding: overGRPC{}, dial: func(address string) (cluster.Conn, error) {
		return grpcclient.Dial(grpcclient.Config{}, address)
	}}
}

func newDirectRig(t *testing.T) *rig {
	t.Helper()
	d := &directly{conns: map[string]*inprocess.Conn{}}
	return &rig{t: t, world: newWorld(), binding: d, dial: d.dial}
}

// dialHost connects a client from the test's host, which is simulated unless the test runs in real time.
func dialHost(ctx context.Context, address string) (net.Conn, error) {
	return host.Current().Dial(ctx, "tcp", address)
}

// newTransport returns an HTTP transport that uses a new connection for each request.
func newTransport() *http.Transport {
	return &http.Transport{DialContext: host.Current().Dial, DisableKeepAlives: true}
}

// addNodes makes so many consensus nodes, the first of them leader.
func (r *rig) addNodes(count int) {
	r.t.Helper()
	for range count {
		n := newNode(r.world, uint64(len(r.nodes)+1))
		r.nodes = append(r.nodes, n)
		address, _ := r.binding.serve(r.t, func(s grpc.ServiceRegistrar) {
			consensusv1.RegisterConsensusServer(s, n)
			statusv1.RegisterNodeServer(s, n)
		})
		r.world.update(func(t *consensusv1.Topology) {
			t.Leader = 1
			t.Members = append(t.Members, &consensusv1.Member{Id: n.id, PeerUrls: []string{"http://" + address}})
		})
	}
}

// addHub announces a watch-hub and gives what stops it.
func (r *rig) addHub(name string) (*hub, func()) {
	r.t.Helper()
	h := newHub(r.world, name)
	address, stop := r.binding.serve(r.t, func(s grpc.ServiceRegistrar) { watchv1.RegisterHubServer(s, h) })
	r.world.update(func(t *consensusv1.Topology) {
		t.Services = append(t.Services, &consensusv1.Announcement{
			Kind: consensusv1.ServiceKind_SERVICE_KIND_WATCH_HUB, Name: name, Run: 1, Address: address,
		})
	})
	return h, stop
}

// addLeaseServer puts a lease-service instance into the view.
func (r *rig) addLeaseServer(name string) (*leaseServer, *feedv1.Instance, func()) {
	r.t.Helper()
	k := &leaseServer{world: r.world, name: name}
	address, stop := r.binding.serve(r.t, func(s grpc.ServiceRegistrar) { leasev1.RegisterKeeperServer(s, k) })
	instance := &feedv1.Instance{Name: name, Incarnation: 1, Address: address}
	r.view(func(v *feedv1.View) { v.Instances = append(v.Instances, instance) })
	return k, instance, stop
}

func (r *rig) view(change func(v *feedv1.View)) {
	r.world.update(func(t *consensusv1.Topology) {
		if t.LeaseMembership == nil {
			t.LeaseMembership = &feedv1.View{}
		}
		t.LeaseMembership.Epoch++
		change(t.LeaseMembership)
	})
}

// start runs the proxy and connects a client.
func (r *rig) start() {
	r.t.Helper()
	listener := hosttest.Listen(r.t, "127.0.0.1:0")
	if r.config == nil {
		r.config = app.NewConfig()
	}
	for _, member := range r.world.topology.GetMembers() {
		r.config.ConsensusEndpoints = append(r.config.ConsensusEndpoints, member.GetPeerUrls()...)
	}
	registry := prometheus.NewRegistry()
	logger := slog.New(slog.DiscardHandler)
	var err error
	r.proxy, err = app.New(r.t.Context(), r.config, app.Dependencies{
		Logger: logger, Metrics: registry, Tracers: r.tracers,
		MetricsHandler:  telemetry.MetricsHandler(registry),
		ClientListeners: []net.Listener{listener}, Dial: r.dial,
	})
	require.NoError(r.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	r.stop = cancel
	ended := make(chan error, 1)
	stopWithin := r.config.DrainDelay + r.config.DrainTimeout + lifecycle.StopWithinDefault // as the program has it
	go func() { ended <- lifecycle.NewGroup(logger, stopWithin, r.proxy.Parts()...).Run(ctx) }()
	r.t.Cleanup(func() {
		cancel()
		require.NoError(r.t, <-ended)
	})
	r.client, err = grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(dialHost),
		// Fixed windows, so that a client that does not read is felt soon.
		grpc.WithInitialWindowSize(64<<10), grpc.WithInitialConnWindowSize(64<<10))
	require.NoError(r.t, err)
	r.t.Cleanup(func() { require.NoError(r.t, r.client.Close()) })
}

// ready starts the proxy and waits until it serves.
func (r *rig) ready() {
	r.t.Helper()
	r.start()
	select {
	case <-r.proxy.Ready():
	case <-time.After(within):
		r.t.Fatal("the proxy did not become ready")
	}
}

// serveLeaseServer serves an instance that is in no view.
func serveLeaseServer(t *testing.T, r *rig, k *leaseServer) string {
	t.Helper()
	address, _ := r.binding.serve(t, func(s grpc.ServiceRegistrar) { leasev1.RegisterKeeperServer(s, k) })
	return address
}
