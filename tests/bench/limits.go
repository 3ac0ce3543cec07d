package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

// defaultLimits is the default of -limits.
const defaultLimits = "32,48,52,64,96,128,192,256,384,512,768,1024,1536,2048,3072,4096"

// parseLimits returns the limits of a comma-separated list in rising order.
func parseLimits(list string) (limits []int, _ error) {
	for _, text := range fields(list) {
		limit, err := strconv.Atoi(text)
		if err != nil || limit <= 0 {
			return nil, fmt.Errorf("-limits: %q is not a positive number", text)
		}
		limits = append(limits, limit)
	}
	if slices.Sort(limits); len(limits) == 0 {
		return nil, errors.New("-limits is empty")
	}
	return limits, nil
}

// limitTimeout limits one attempt. A process that spends its time reclaiming memory has not survived.
const limitTimeout = 2 * time.Minute

// memoryRows returns the rows that compare memory at equal work.
func memoryRows() []row {
	limited := func(r row) row {
		r.limited, r.threeOnly, r.onRequest = true, true, true
		return r
	}
	return []row{
		{
			name: "put-1000-equal", about: "100,000 puts of 256 bytes, 1000 clients, so that every system ends with the same data",
			clients: 1000, connections: 100, load: putting(100), steps: wholeLoad, threeOnly: true, compose: true,
		},
		{
			name: "put-small-heap", base: "put-1000-equal", about: "put-1000-equal, with GOGC=33 for standalone members",
			clients: 1000, connections: 100, load: putting(100), steps: wholeLoad, threeOnly: true, onRequest: true,
			memberEnv: []string{"GOGC=33"},
		},
		limited(row{
			name: "limit-replay", about: "the least memory limit of each process under which the row replay succeeds",
			clients: apiServers, connections: apiServers, load: idle, steps: replayPlan{perSecond: replayPerSecond}.steps, recorded: true,
		}),
		limited(row{
			name: "limit-flood", about: "the same for 6 clients that each list 50 MB ten times, beside puts and a watch",
			clients: 6, connections: 6, prepare: pods.create, load: besideLiveWatch(listRepeatedly), steps: wholeLoad,
		}),
		limited(row{
			name: "limit-resume", about: "the same for 200 watches with prev_kv that resume from across 20 MB of history and read 2 MB/s each",
			clients: 200, connections: 6, prepare: writePodHistory, load: besideLiveWatch(resumeWatch), steps: wholeLoad,
		}),
	}
}

// leastLimit measures a row under the lowest of -limits that it survives. previous is the limit that the last run found, or 0.
func leastLimit(ctx context.Context, s settings, t trial, previous int, stderr io.Writer) (least result, err error) {
	for ladder := openLimits(s.limits, previous); len(ladder) > 0; {
		at := nextAttempt(ladder, previous)
		s.limitMiB = ladder[at]
		attempt, cancel := context.WithTimeout(ctx, limitTimeout)
		got, failed := measure(attempt, s, t.row, t.system, t.run, stderr)
		cancel()
		switch {
		case ctx.Err() != nil || errors.Is(failed, errCgroup):
			return least, errors.Join(ctx.Err(), failed)
		case failed != nil:
			_, _ = fmt.Fprintf(stderr, "%-24s %-10s fails in %d MiB: %.200q\n", t.row.name, t.system, s.limitMiB, failed.Error())
			ladder, err = ladder[at+1:], failed
		default:
			_, _ = fmt.Fprintf(stderr, "%-24s %-10s succeeds in %d MiB after %.0f s\n", t.row.name, t.system, s.limitMiB, got.Seconds)
			least, ladder = got, ladder[:at]
			least.LimitMiB = s.limitMiB
		}
	}
	if least.LimitMiB == 0 {
		return least, fmt.Errorf("it fails under every limit: %w", err)
	}
	return least, nil
}

// openLimits returns the limits that a run may try. A limit that has failed once is not safe, so no run goes below the
// previous result.
func openLimits(limits []int, previous int) []int {
	at, _ := slices.BinarySearch(limits, previous)
	return limits[at:]
}

// nextAttempt returns the index of the limit to try among those that are still open. The first run bisects them, and a later
// one tries them in rising order.
func nextAttempt(ladder []int, previous int) int {
	if previous == 0 {
		return (len(ladder) - 1) / 2
	}
	return 0
}

// putting returns a load in which each client makes the given number of puts.
func putting(puts int) load {
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		return onceEach(ctx, clients, m, func(ctx context.Context, client int) (err error) {
			put := putAnyKey(t.conn(client), rand.New(rand.NewPCG(1, uint64(client))))
			for n := 0; err == nil && n < puts; n++ {
				began := time.Now()
				err = put(ctx)
				m.record(time.Since(began))
			}
			return err
		})
	}
}

// besideLiveWatch returns a load that runs do once for each client. Meanwhile it puts one key 20 times a second, and
// records the time until a watch of that key has the event.
func besideLiveWatch(do func(ctx context.Context, t *target, client int) error) load {
	const interval = 50 * time.Millisecond
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		group, ctx := errgroup.WithContext(ctx)
		key := []byte("live")
		stream, err := pb.NewWatchClient(t.conn(0)).Watch(ctx)
		if err == nil {
			err = createWatch(stream, &pb.WatchCreateRequest{Key: key})
		}
		if err != nil {
			return err
		}
		group.Go(func() error {
			return onceEach(ctx, clients, m, func(ctx context.Context, client int) error { return do(ctx, t, client) })
		})
		group.Go(func() (err error) {
			for ; err == nil; err = pause(ctx, interval) {
				began := time.Now()
				if _, err := pb.NewKVClient(t.conn(0)).Put(ctx, &pb.PutRequest{Key: key}); err != nil {
					return err
				}
				if _, err := stream.Recv(); err != nil {
					return err
				}
				m.record(time.Since(began))
			}
			return err
		})
		return group.Wait()
	}
}

func listRepeatedly(ctx context.Context, t *target, client int) (err error) {
	const lists = 10
	for n := 0; err == nil && n < lists; n++ {
		err = listAll(ctx, pb.NewKVClient(t.conn(client)), pods)
	}
	return err
}

// The history of limit-resume has podVersions versions of each of fewPods, from revision 2 on.
const (
	podVersions      = 20
	resumeBytesPerS  = 2e6
	resumeWindowSize = 256 << 10
)

func writePodHistory(ctx context.Context, t *target) (err error) {
	for n := 0; err == nil && n < podVersions; n++ {
		err = fewPods.create(ctx, t)
	}
	return err
}

// resumeWatch reads the history from the client's own start revision on, on a new connection.
func resumeWatch(ctx context.Context, t *target, client int) error {
	// A fixed flow-control window keeps gRPC from reading far ahead of the client.
	conn, err := dial(t.endpoints[client%len(t.endpoints)], grpc.WithInitialWindowSize(resumeWindowSize))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	next, last, keys := int64(2+client*podVersions), int64(1+fewPods.count*podVersions), under(fewPods.prefix)
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err == nil {
		err = createWatch(stream, &pb.WatchCreateRequest{Key: keys.GetKey(), RangeEnd: keys.GetRangeEnd(), StartRevision: next, PrevKv: true})
	}
	for err == nil && next <= last {
		response, failed := stream.Recv()
		if failed != nil || response.GetCanceled() {
			return errors.Join(fmt.Errorf("a watch has ended before revision %d", next), failed)
		}
		bytes := 0
		for _, event := range response.GetEvents() {
			if got := event.GetKv().GetModRevision(); got != next {
				return fmt.Errorf("a watch got revision %d instead of %d", got, next)
			}
			next, bytes = next+1, bytes+len(event.GetKv().GetValue())+len(event.GetPrevKv().GetValue())
		}
		err = pause(ctx, inSeconds(float64(bytes)/resumeBytesPerS))
	}
	return err
}
