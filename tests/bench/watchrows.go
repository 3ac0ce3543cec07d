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

// watchRows returns the rows that measure the cost of watches and their effect on other requests.
func watchRows() []row {
	puts := closedLoop(putAnyKey)
	const perSecond = 500
	steady := steadyLoop(perSecond, putAnyKey)
	// Create the keys first. Otherwise a slower row would still be creating keys during
	// measurement, which costs more than updating them.
	watched := func(name, base, about string, l load, watches int, key func(int) []byte) row {
		return row{
			name: name, base: base, about: about, clients: 100, connections: 20, prepare: fill, load: besideWatches(l, watches, key),
			starts: true, threeOnly: true,
		}
	}
	slow := func(name, base, about string, l load, clients, watches int) row {
		return row{
			name: name, base: base, about: about, clients: clients, connections: 20, load: besideStopped(l, watches), starts: true, threeOnly: true,
		}
	}
	const withStopped = "the same with 1000 watch streams on that key whose clients have stopped reading"
	return []row{
		{
			name: "watch-1000", about: "deliveries of one key's events to 1000 streams, one put at a time", clients: 1000,
			connections: 20, load: watchers, floor: true,
		},
		{
			name: "watch-10000", about: "the same to 10,000 streams", clients: 10_000, connections: 20, load: watchers,
			floor: true, threeOnly: true,
		},
		{
			name: "watch-progress", about: "latency from a progress request to its notification, after a put to an unwatched key; one client",
			clients: 1, connections: 1, load: askForProgress, threeOnly: true,
		},
		watched("put-watched-0", "", "puts of 256 bytes, 100 clients, no watches", puts, 0, keyAt),
		watched("put-watched-1000", "put-watched-0", "the same with 1000 watch streams, each on a different key", puts, 1000, keyAt),
		watched("put-watched-10000", "put-watched-0", "the same with 10,000 watch streams, one on each key", puts, 10_000, keyAt),
		watched("put-watched-others-1000", "put-watched-0", "the same with 1000 watch streams on unwritten keys", puts, 1000, otherKeyAt),
		watched("put-watched-others-10000", "put-watched-0", "the same with 10,000 watch streams on unwritten keys", puts, 10_000, otherKeyAt),
		watched("put-steady-0", "", fmt.Sprintf("%d puts per second, no watches; the fixed rate makes node CPU per put comparable, "+
			"whereas in a closed loop slower puts form smaller batches", perSecond), steady, 0, keyAt),
		watched("put-steady-10000", "put-steady-0", "the same with 10,000 watch streams, one on each key", steady, 10_000, keyAt),
		watched("put-steady-others-10000", "put-steady-0", "the same with 10,000 watch streams on unwritten keys", steady, 10_000, otherKeyAt),
		slow("put-slow-0", "", "puts of 256 bytes, 20 clients, while an unwatched 256 KiB key is written 10 times per second", puts, 20, 0),
		slow("put-slow-1000", "put-slow-0", withStopped, puts, 20, 1000),
		slow("watch-slow-0", "", "deliveries to 100 streams, while the same unwatched 256 KiB key is written", watchers, 100, 0),
		slow("watch-slow-1000", "watch-slow-0", withStopped, watchers, 100, 1000),
		{
			name: "put-watch-past", clients: 20, connections: 20, prepare: history, load: beside(puts, eachSecond(watchThePast)), threeOnly: true,
			about: "puts of 256 bytes, 20 clients, over 50,000 revisions, while 100 new watches per second read the whole history",
		},
		{
			name: "idle-streams", clients: idleStreams, connections: 20, prepare: warmedUp(1000, 1), load: idling(1), steps: untilDone(idleStreams),
			threeOnly: true,
			about:     "10,000 streams with one watch each; bytes_each is the memory growth per stream once idle",
		},
		{
			name: "idle-watches", clients: manyWatched, connections: 20, prepare: warmedUp(manyWatched, 50), load: idling(idleWatches),
			steps:     untilDone(manyWatched * idleWatches),
			threeOnly: true,
			about:     "100 streams with 1000 watches each; bytes_each is the memory growth per watch",
		},
	}
}

// idleStreams is the number of streams in idle-streams. idle-watches has manyWatched streams with
// idleWatches watches each, enough to make other memory growth negligible.
const (
	idleStreams = 10_000
	manyWatched = 100
	idleWatches = 1000
)

// otherKeyAt returns the name of a key that no row writes.
func otherKeyAt(n int) []byte { return append(keyAt(n), "/other"...) }

// openWatches opens a stream with one watch per key and waits until all are created.
func openWatches(ctx context.Context, client pb.WatchClient, start int64, keys ...[]byte) (pb.Watch_WatchClient, error) {
	stream, err := client.Watch(ctx)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		if err := createWatch(stream, &pb.WatchCreateRequest{Key: key, StartRevision: start}); err != nil {
			return nil, err
		}
	}
	return stream, nil
}

// createWatch adds a watch to a stream that has no events yet, and waits until it is created.
func createWatch(stream pb.Watch_WatchClient, request *pb.WatchCreateRequest) error {
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}); err != nil {
		return fmt.Errorf("send a watch: %w", err)
	}
	r, err := stream.Recv()
	switch {
	case err != nil:
		return fmt.Errorf("create a watch: %w", err)
	case !r.Created || r.Canceled:
		return fmt.Errorf("a watch was not created: %v", r)
	}
	return nil
}

// besideWatches runs l alongside streams that each have one watch and consume its events. It fails
// if a watch ends.
func besideWatches(l load, watches int, key func(int) []byte) load {
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		watching, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		group, watching := errgroup.WithContext(watching)
		opening, ready := errgroup.WithContext(watching)
		opening.SetLimit(loadClients)
		for i := range watches {
			opening.Go(func() error {
				if ready.Err() != nil {
					return ready.Err()
				}
				stream, err := openWatches(watching, pb.NewWatchClient(t.conn(i)), 0, key(i))
				if err != nil {
					return err
				}
				group.Go(func() error { return drain(watching, stream) })
				return nil
			})
		}
		group.Go(func() error {
			defer cancel()
			if err := opening.Wait(); err != nil {
				return err
			}
			m.start()
			if err := l(ctx, t, clients, m); err != nil {
				return err
			}
			return errWatchesDone
		})
		if err := group.Wait(); !errors.Is(err, errWatchesDone) {
			return err
		}
		return nil
	}
}

// drain discards responses until ctx is done.
func drain(ctx context.Context, stream pb.Watch_WatchClient) error {
	return eachResponse(ctx, stream, func(*pb.WatchResponse) {})
}

// eachResponse passes responses to handle until ctx is done. It fails if a watch ends.
func eachResponse(ctx context.Context, stream pb.Watch_WatchClient, handle func(*pb.WatchResponse)) error {
	for {
		r, err := stream.Recv()
		switch {
		case err != nil && ctx.Err() != nil:
			return nil //nolint:nilerr // the load is over
		case err != nil:
			return err
		case r.Canceled:
			return fmt.Errorf("a watch was cancelled: %v", r)
		}
		handle(r)
	}
}

const (
	largeBytes = 256 << 10
	largeEvery = 100 * time.Millisecond
)

// A client that has stopped reading still receives up to its stream's flow-control window. The
// window is fixed because gRPC would grow it to 16 MiB, and the load would spend many seconds only
// filling windows. They are full after fillingPuts large puts.
const (
	stoppedWindow = 64 << 10
	fillingPuts   = 5
)

// besideStopped runs l alongside large writes to one key, watched by clients that stop reading once
// their watch is created.
func besideStopped(l load, watches int) load {
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		stopped, err := connect(ctx, t.endpoints, max(1, watches/50), grpc.WithStaticStreamWindowSize(stoppedWindow))
		if err != nil {
			return err
		}
		defer func() { _ = stopped.close() }()
		watching, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		key := []byte("bench/large")
		for i := range watches {
			if _, err := openWatches(watching, pb.NewWatchClient(stopped.conn(i)), 0, key); err != nil {
				return err
			}
		}
		group, both := errgroup.WithContext(context.WithoutCancel(ctx))
		group.Go(func() error { return l(ctx, t, clients, m) })
		group.Go(func() error {
			kv, v := pb.NewKVClient(t.conn(0)), value(rand.New(rand.NewPCG(4, 0)), largeBytes)
			for n := 0; ctx.Err() == nil; n++ {
				if n == fillingPuts {
					m.start()
				}
				if _, err := kv.Put(both, &pb.PutRequest{Key: key, Value: v}); err != nil {
					return err
				}
				_ = pause(ctx, largeEvery) // the loop condition checks ctx
			}
			return nil
		})
		return group.Wait()
	}
}

// eachSecond limits work to one run per second. In a closed loop, a faster system would be given
// more work.
func eachSecond(work maintenance) maintenance {
	return func(ctx context.Context, t *target) error {
		next := time.Now().Add(time.Second)
		if err := work(ctx, t); err != nil {
			return err
		}
		return pause(ctx, time.Until(next))
	}
}

// pastWatches is the number of watches that read history concurrently.
const pastWatches = 100

// watchThePast runs watches, each on its own key, from the first revision up to a final transaction
// that changes all of those keys.
func watchThePast(ctx context.Context, t *target) error {
	last := &pb.TxnRequest{}
	for i := range pastWatches {
		last.Success = append(last.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: keyAt(i)}}})
	}
	head, err := pb.NewKVClient(t.conn(0)).Txn(ctx, last)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	for i := range pastWatches {
		group.Go(func() error {
			reading, cancel := context.WithCancel(ctx)
			defer cancel()
			stream, err := openWatches(reading, pb.NewWatchClient(t.conn(i)), 2, keyAt(i))
			if err != nil {
				return err
			}
			for {
				r, err := stream.Recv()
				if err != nil {
					return err
				}
				if n := len(r.Events); n > 0 && r.Events[n-1].Kv.ModRevision >= head.Header.Revision {
					return nil
				}
			}
		})
	}
	return group.Wait()
}

// warmedUp opens some streams and lets the processes idle, so that one-time allocations for the
// first watch are not counted per watch.
func warmedUp(clients, watches int) func(context.Context, *target) error {
	return func(ctx context.Context, t *target) error {
		if err := idling(watches)(ctx, t, clients, &meter{}); !errors.Is(err, errAllDone) {
			return err
		}
		return pause(ctx, idleTime)
	}
}

// idling opens streams with the given number of idle watches each, and records each stream. They
// stay open until the target is closed.
func idling(watches int) load {
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		group, opening := errgroup.WithContext(ctx)
		group.SetLimit(loadClients)
		for i := range clients {
			group.Go(func() error {
				if opening.Err() != nil {
					return opening.Err()
				}
				keys := make([][]byte, watches)
				for k := range keys {
					keys[k] = otherKeyAt(i*watches + k)
				}
				began := time.Now()
				_, err := openWatches(context.WithoutCancel(ctx), pb.NewWatchClient(t.conn(i)), 0, keys...)
				m.record(time.Since(began))
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
		return errAllDone
	}
}
