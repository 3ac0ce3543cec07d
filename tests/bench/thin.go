package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

const (
	missedBytes = 15_000_000
	// thinAfter is how long bytes still count after the catch-up, because a member may fetch more than its log.
	thinAfter = 2 * time.Second
)

// thinRows returns the rows in which a follower catches up over a thin link.
func thinRows() []row {
	thin := func(name, about string, value func(*rand.Rand) []byte) row {
		return row{
			name: "thin-catchup-" + name, about: "a follower that missed 15 MB of " + about + " returns over a link of -thin-mbit",
			clients: 20, connections: 2, place: besideAMember, load: idle, steps: returnsOverThinLink(value),
			threeOnly: true, onRequest: true, relayed: true,
		}
	}
	return []row{
		thin("random", "random values", func(random *rand.Rand) []byte { return value(random, largeValueBytes) }),
		thin("pods", "values like Kubernetes objects", podLike),
	}
}

func returnsOverThinLink(value func(*rand.Rand) []byte) steps {
	return func(ctx context.Context, st *stage) error {
		if err := errors.Join(st.warmUp(ctx), st.nodes.kill(ctx, st.away)); err != nil {
			return err
		}
		if err := putMissed(ctx, st.target, value); err != nil {
			return err
		}
		goal, err := st.nodes.ask(ctx, st.nodes.but(st.away)[0])
		if err := errors.Join(err, st.open()); err != nil {
			return err
		}
		st.network.Inject(relay.Fault{To: st.away, Mutual: true, BytesPerSecond: int(st.faults.thinMbit * 1e6 / 8)})
		before, began := st.network.Received(st.away), time.Now()
		started := make(chan error, 1)
		go func() { started <- st.nodes.start(ctx, st.away) }()
		err = awaitFor(ctx, largeTimeout, func() error {
			status, err := st.nodes.ask(ctx, st.away)
			if err == nil && status.GetRaftAppliedIndex() < goal.GetRaftIndex() {
				err = fmt.Errorf("%s has applied %d entries of %d", st.away, status.GetRaftAppliedIndex(), goal.GetRaftIndex())
			}
			return err
		})
		took := time.Since(began)
		st.meter.record(took) // the row's one operation
		err = errors.Join(err, <-started, st.shut(), pause(ctx, thinAfter))
		st.links.CatchUpS, st.links.ReceivedMB = took.Seconds(), float64(st.network.Received(st.away)-before)/1e6
		return err
	}
}

// putMissed writes missedBytes of distinct values, each with a put of its own.
func putMissed(ctx context.Context, t *target, value func(*rand.Rand) []byte) error {
	const writers = 10
	group, ctx := errgroup.WithContext(ctx)
	for client := range writers {
		group.Go(func() (err error) {
			kv, random := pb.NewKVClient(t.conn(client)), rand.New(rand.NewPCG(7, uint64(client)))
			for n := client; n < missedBytes/largeValueBytes && err == nil; n += writers {
				_, err = kv.Put(ctx, &pb.PutRequest{Key: pods.key(n), Value: value(random)})
			}
			return err
		})
	}
	return group.Wait()
}
