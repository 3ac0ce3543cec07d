package app_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/testutil/hosttest"
)

const clusterID = 0xc1

// world is a fake consensus tier with a single history, seen through several fake nodes, and the services around it.
type world struct {
	mu       sync.Mutex
	topology *consensusv1.Topology
	changed  chan struct{}
	revision int64
	compact  int64
	// leaseEpoch is the epoch that revokes return.
	leaseEpoch uint64
	// lapsed: lease 405 has been seen once, and is gone since.
	lapsed  bool
	history []*feedv1.Revision
	// log names what reached the tier, in order.
	log []string
}

func newWorld() *world {
	return &world{
		topology: &consensusv1.Topology{ClusterId: clusterID, Term: 2}, changed: make(chan struct{}), revision: 1,
	}
}

func (w *world) update(f func(t *consensusv1.Topology)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	next := proto.Clone(w.topology).(*consensusv1.Topology)
	f(next)
	w.topology = next
	close(w.changed)
	w.changed = make(chan struct{})
}

func (w *world) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.log = append(w.log, fmt.Sprintf(format, args...))
}

func (w *world) notes() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]string(nil), w.log...)
}

// put makes a revision.
func (w *world) put(key, value string, span []byte) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.revision++
	kv, _ := proto.Marshal(&mvccpb.KeyValue{Key: []byte(key), Value: []byte(value), ModRevision: w.revision})
	w.history = append(w.history, &feedv1.Revision{
		Revision: w.revision, SpanContext: span, Events: []*feedv1.Event{{Key: []byte(key), Kv: kv}},
	})
	close(w.changed)
	w.changed = make(chan struct{})
	return w.revision
}

// deliveryRevisionsMax keeps the fake hub's deliveries small.
const deliveryRevisionsMax = 8

// binding makes a part reachable and gives it an address: over gRPC on a local port, or directly.
type binding interface {
	serve(t *testing.T, register func(grpc.ServiceRegistrar)) (address string, stop func())
}

var errRefused = errors.New("nobody listens")

// overGRPC serves on 127.0.0.1.
type overGRPC struct{}

func (overGRPC) serve(t *testing.T, register func(grpc.ServiceRegistrar)) (string, func()) {
	t.Helper()
	listener := hosttest.Listen(t, "127.0.0.1:0")
	server := grpc.NewServer()
	register(server)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) })
	stop := func() { server.Stop(); serving.Wait() }
	t.Cleanup(stop)
	return listener.Addr().String(), stop
}
