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

// watchTimeout is how long an event may take to reach all watchers before the run fails.
const watchTimeout = 30 * time.Second

// delivery is the arrival of one revision at one watcher.
type delivery struct {
	revision int64
	at       time.Time
}

// watchers is a load in which each client watches the same key on its own stream. The next put
// starts once all clients have the event, so every message carries one event on every system. Each
// delivery is recorded, from before the put is sent until the watcher receives it.
func watchers(ctx context.Context, t *target, clients int, m *meter) error {
	conns := make([]*grpc.ClientConn, clients)
	for client := range conns {
		conns[client] = t.conn(client)
	}
	return watchersOf(ctx, keyAt(0), conns, m)
}

// watchersOf is the load of watchers for one key, with one stream for each element of conns.
func watchersOf(ctx context.Context, key []byte, conns []*grpc.ClientConn, m *meter) error {
	watching, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	group, watching := errgroup.WithContext(watching)
	clients := len(conns)
	created, arrived := make(chan struct{}, clients), make(chan delivery, clients)
	for _, conn := range conns {
		group.Go(func() error { return watchOne(watching, pb.NewWatchClient(conn), key, created, arrived) })
	}
	group.Go(func() error {
		defer cancel()
		if err := collect(watching, clients, created, func(struct{}) error { return nil }); err != nil {
			return fmt.Errorf("create the watches: %w", err)
		}
		kv := pb.NewKVClient(conns[0])
		put := &pb.PutRequest{Key: key, Value: value(rand.New(rand.NewPCG(3, 0)), valueBytes)}
		for ctx.Err() == nil {
			if err := putToAll(watching, kv, put, clients, arrived, m); err != nil {
				return err
			}
		}
		return errWatchesDone
	})
	if err := group.Wait(); !errors.Is(err, errWatchesDone) {
		return err
	}
	return nil
}

// errWatchesDone stops the watchers once the last put has reached all of them.
var errWatchesDone = errors.New("all watches are done")

// watchOne forwards the events of one watch until ctx is done.
func watchOne(
	ctx context.Context, client pb.WatchClient, key []byte, created chan<- struct{}, arrived chan<- delivery,
) error {
	stream, err := client.Watch(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: key},
	}}); err != nil {
		return fmt.Errorf("send a watch: %w", err)
	}
	for {
		resp, err := stream.Recv()
		switch {
		case err != nil && ctx.Err() != nil:
			return nil //nolint:nilerr // the load is over
		case err != nil:
			return err
		case resp.Canceled:
			return fmt.Errorf("a watch is cancelled: %s", resp.CancelReason)
		case resp.Created:
			created <- struct{}{}
		}
		for _, event := range resp.Events {
			arrived <- delivery{event.Kv.ModRevision, time.Now()}
		}
	}
}

// putToAll puts once and waits until every watcher has the event. An event of any other revision is
// an error.
func putToAll(
	ctx context.Context, kv pb.KVClient, request *pb.PutRequest, clients int, arrived <-chan delivery, m *meter,
) error {
	began := time.Now()
	put, err := kv.Put(ctx, request)
	if err != nil {
		return err
	}
	return collect(ctx, clients, arrived, func(d delivery) error {
		if d.revision != put.Header.Revision {
			return fmt.Errorf("revision %d arrived instead of %d", d.revision, put.Header.Revision)
		}
		m.record(d.at.Sub(began))
		return nil
	})
}

// collect receives count values from a channel and passes each to take.
func collect[T any](ctx context.Context, count int, from <-chan T, take func(T) error) error {
	timer := time.NewTimer(watchTimeout)
	defer timer.Stop()
	for n := range count {
		select {
		case got := <-from:
			if err := take(got); err != nil {
				return err
			}
		case <-timer.C:
			return fmt.Errorf("%d of %d watchers have it after %v", n, count, watchTimeout)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// askForProgress is a load that waits for its watch to catch up with a write, as a Kubernetes API
// server does before it lists from its cache.
func askForProgress(ctx context.Context, t *target, _ int, m *meter) error {
	watching, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	context.AfterFunc(ctx, func() { time.AfterFunc(watchTimeout, cancel) }) // fail if the notification never arrives
	stream, err := openWatches(watching, pb.NewWatchClient(t.conn(0)), 0, otherKeyAt(0))
	if err != nil {
		return err
	}
	ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	for kv := pb.NewKVClient(t.conn(0)); ctx.Err() == nil; {
		put, err := kv.Put(watching, &pb.PutRequest{Key: keyAt(0)})
		if err != nil {
			return err
		}
		began := time.Now()
		if err := stream.Send(ask); err != nil {
			return err
		}
		for notified := int64(0); notified < put.Header.Revision; {
			notice, err := stream.Recv()
			if err != nil {
				return fmt.Errorf("wait for a notice at %d: %w", put.Header.Revision, err)
			}
			notified = notice.Header.Revision
		}
		m.record(time.Since(began))
	}
	return nil
}
