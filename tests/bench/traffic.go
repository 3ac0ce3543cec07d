package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

// trafficRows returns the rows that imitate a Kubernetes control plane and its worst clients.
func trafficRows() []row {
	controlPlane := func(name, about string, l load, s steps) row {
		return row{
			name: name, about: about, clients: apiServers, connections: apiServers, prepare: createObjects, load: l, steps: s,
			starts: true, threeOnly: true,
		}
	}
	const readers, watches = 20, 10_000
	return []row{
		controlPlane("control-plane", "1,000 calls a second of a Kubernetes control plane, in an open loop; latencies are those of writes",
			controlPlaneLoad(1000), nil),
		controlPlane("control-plane-300", "the same at 300 calls a second, which leaves the servers' CPU idle time",
			controlPlaneLoad(300), nil),
		controlPlane("control-plane-highest", "the same at rising rates; highest_per_s is the highest with a write p99 under 100 ms",
			controlPlaneLoad(1000), rising),
		controlPlane("control-plane-flood", "the same at 300 calls a second, while 6 processes each repeat a list of 50 MB",
			besideFlood(controlPlaneLoad(300), 6), nil),
		controlPlane("control-plane-flood-4", "the same with 4 such processes",
			besideFlood(controlPlaneLoad(300), 4), nil),
		{
			name: "list-alone", about: "lists of 50 MB, one client", clients: 1, connections: 1,
			prepare: pods.create, load: closedLoop(listing(pods)), steps: whole, freshPeak: true,
		},
		{
			name: "list-at-once", about: "20 clients that each read 100 MB at the same time; rss is the peak during the reads",
			clients: readers, connections: readers, prepare: manyPods.create, load: listAtOnce, steps: wholeLoad, freshPeak: true,
		},
		{
			name: "list-fleet", about: "lists of the same 1 MB, 200 clients", clients: 200, connections: 200,
			prepare: fewPods.create, load: closedLoop(listing(fewPods)), threeOnly: true,
		},
		{
			name: "watch-create", about: "10,000 watches, created one after another on each of 100 streams",
			clients: 100, connections: 20, load: creating(watches / 100), steps: wholeLoad, threeOnly: true,
		},
		{
			name: "watch-create-serial", about: "the same on 3 streams",
			clients: apiServers, connections: apiServers, load: creating(watches / apiServers), steps: wholeLoad, threeOnly: true,
		},
	}
}

var (
	manyPods = resource{pods.prefix, 2 * pods.count, pods.bytes} // 100 MB
	fewPods  = resource{pods.prefix, namespaceSize, pods.bytes}  // 1 MB
)

func listing(r resource) func(*grpc.ClientConn, *rand.Rand) call {
	return func(conn *grpc.ClientConn, _ *rand.Rand) call {
		return func(ctx context.Context) error { return listAll(ctx, pb.NewKVClient(conn), r) }
	}
}

// onceEach runs do once for each client, all at the same time, as soon as the meter is open.
func onceEach(ctx context.Context, clients int, m *meter, do func(ctx context.Context, client int) error) error {
	if err := m.awaitOpen(ctx); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	for client := range clients {
		group.Go(func() error { return do(ctx, client) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return errAllDone
}

func listAtOnce(ctx context.Context, t *target, clients int, m *meter) error {
	return onceEach(ctx, clients, m, func(ctx context.Context, client int) error {
		began := time.Now()
		err := listAll(ctx, pb.NewKVClient(t.conn(client)), manyPods)
		m.record(time.Since(began))
		return err
	})
}

// creating returns a load in which each client creates the given number of watches on its own stream. Like
// clientv3, it waits for each watch before it requests the next. The streams stay open until the target is closed.
func creating(watches int) load {
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		return onceEach(ctx, clients, m, func(ctx context.Context, client int) error {
			stream, err := pb.NewWatchClient(t.conn(client)).Watch(context.WithoutCancel(ctx))
			for n := 0; err == nil && n < watches; n++ {
				began := time.Now()
				err = createWatch(stream, &pb.WatchCreateRequest{Key: otherKeyAt(client*watches + n)})
				m.record(time.Since(began))
			}
			return err
		})
	}
}

// wholeLoad is the steps for a load that ends by itself. They measure all of it, after -warmup of idle time.
func wholeLoad(ctx context.Context, st *stage) error {
	if err := errors.Join(st.warmUp(ctx), st.open()); err != nil {
		return err
	}
	profiled := make(chan error, 1)
	go func() { profiled <- st.profile(context.WithoutCancel(ctx)) }()
	<-ctx.Done()
	return errors.Join(st.shut(), <-profiled)
}

// trafficFigures are the results that only the control plane rows have.
type trafficFigures struct {
	// WatchP99Ms is the p99 of the time from when a write was due until a watcher received it.
	WatchP99Ms float64 `json:"watch_p99_ms,omitempty"`
	// ListsPerS is the rate of the flood's lists.
	ListsPerS float64 `json:"lists_per_s,omitempty"`
	// HighestPerS is the highest rate of calls at which the write p99 was under latencyLimit.
	HighestPerS int64 `json:"highest_per_s,omitempty"`
}

func (f trafficFigures) describe() (text string) {
	if f.WatchP99Ms > 0 {
		text += fmt.Sprintf("  watch p99 %.2f ms", f.WatchP99Ms)
	}
	if f.ListsPerS > 0 {
		text += fmt.Sprintf("  %.1f lists/s", f.ListsPerS)
	}
	if f.HighestPerS > 0 {
		text += fmt.Sprintf("  at most %d calls/s", f.HighestPerS)
	}
	return text
}
