package main

import (
	"context"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

const (
	// lightEvery is the interval between the puts of a lightLoad, and between its gets.
	lightEvery = 20 * time.Millisecond
	// It renews lightLeases leases, each three times per TTL as clientv3 does.
	lightLeases, lightTTL = 12, 3 * time.Second

	badLatency = 100 * time.Millisecond
	// never is the latency of an operation that has failed or not finished.
	never = time.Duration(math.MaxInt64)
	// recoveryWindow is the number of consecutive operations whose p50 is compared with the quiet one.
	recoveryWindow = 25
)

// The kinds of operations of a lightLoad.
const (
	lightPut = iota
	lightGet
	lightEvent
	lightKinds
)

// timed is one operation.
type timed struct {
	began time.Time
	took  time.Duration
}

// lightLoad is an open loop of puts, linearizable gets, watches and keepalives that outlasts errors and keeps
// the latency of each operation.
type lightLoad struct {
	mu  sync.Mutex
	ops [lightKinds][]timed // an event has the index of its put
}

func (l *lightLoad) prepare(ctx context.Context, t *target) error {
	l.ops = [lightKinds][]timed{}
	return grantMany(ctx, t, lightLeases, lightLeases, func() int64 { return int64(lightTTL / time.Second) }, &meter{})
}

func (l *lightLoad) load(ctx context.Context, t *target, _ int, m *meter) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	for i, conn := range t.conns {
		calls.Go(func() {
			m.failed(watchKey(ctx, conn, keyAt(i), func(event *mvccpb.Event) {
				put, _ := strconv.Atoi(string(event.GetKv().GetValue()))
				l.end(lightEvent, put)
			}))
		})
	}
	for i := range lightLeases {
		calls.Go(func() { keepRenewing(ctx, t.conn(i), int64(i+1), lightTTL/3, func(time.Time, error) {}) })
	}
	kind := lightGet
	return periodically(ctx, lightEvery/2, func(ctx context.Context) error {
		kind = lightPut + lightGet - kind
		kind, i := kind, l.begin(kind)
		calls.Go(func() {
			var err error
			if kv, key := pb.NewKVClient(t.conn(i)), keyAt(i%len(t.conns)); kind == lightPut {
				_, err = kv.Put(ctx, &pb.PutRequest{Key: key, Value: []byte(strconv.Itoa(i))})
			} else {
				_, err = kv.Range(ctx, &pb.RangeRequest{Key: key})
			}
			if err == nil {
				m.record(l.end(kind, i))
			}
		})
		return nil
	})
}

func (l *lightLoad) begin(kind int) (index int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	op := timed{time.Now(), never}
	if l.ops[kind] = append(l.ops[kind], op); kind == lightPut {
		l.ops[lightEvent] = append(l.ops[lightEvent], op)
	}
	return len(l.ops[kind]) - 1
}

func (l *lightLoad) end(kind, index int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	op := &l.ops[kind][index]
	op.took = time.Since(op.began)
	return op.took
}

// watchKey passes the events of a key to each until the stream fails.
func watchKey(ctx context.Context, conn *grpc.ClientConn, key []byte, each func(*mvccpb.Event)) error {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return err
	}
	err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}})
	for err == nil {
		var response *pb.WatchResponse
		response, err = stream.Recv()
		for _, event := range response.GetEvents() {
			each(event)
		}
	}
	return err
}

// keepRenewing sends keepalives until ctx is done, on a new stream after a failure. It reports each to ended.
func keepRenewing(ctx context.Context, conn *grpc.ClientConn, id int64, every time.Duration, ended func(began time.Time, err error)) {
	for ; ctx.Err() == nil; _ = pause(ctx, retryTimeout) {
		stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		for err == nil {
			began := time.Now()
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the error
			_, err = stream.Recv()
			if ended(began, err); err == nil {
				err = pause(ctx, every-time.Since(began))
			}
		}
	}
}

func leasesLost(ctx context.Context, t *target, granted int) (lost int, err error) {
	err = await(ctx, func() error {
		list, err := pb.NewLeaseClient(t.conn(0)).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
		lost = granted - len(list.GetLeases())
		return err
	})
	return lost, err
}

// judge returns how long after the start of a fault the last kind of operation recovered, and the share of bad
// operations during the fault.
func (l *lightLoad) judge(start time.Time, lasted time.Duration) (recovery time.Duration, badShare float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var bad, all float64
	for _, ops := range l.ops {
		from := func(at time.Time) int {
			i, _ := slices.BinarySearchFunc(ops, at, func(op timed, at time.Time) int { return op.began.Compare(at) })
			return i
		}
		// The last operations may still be in progress, or have gained from the end of the fault.
		quiet, ill := ops[:from(start)], ops[from(start):from(start.Add(max(0, lasted-badLatency)))]
		recovery = max(recovery, min(lasted, recoveredAfter(start, ill, medianOf(quiet))))
		for _, op := range ill {
			if all++; op.took > badLatency {
				bad++
			}
		}
	}
	return recovery, bad / max(all, 1)
}

// recoveredAfter returns the time from start to the middle of the first window from which on each has a p50 of at
// most twice the quiet one. It returns never unless that leaves a whole further window.
func recoveredAfter(start time.Time, ops []timed, quiet time.Duration) time.Duration {
	for end := len(ops); end >= recoveryWindow; end-- {
		switch {
		case medianOf(ops[end-recoveryWindow:end])/2 <= quiet:
		case end+recoveryWindow > len(ops):
			return never
		default:
			return ops[end-recoveryWindow/2].began.Sub(start)
		}
	}
	return 0
}

func medianOf(ops []timed) time.Duration {
	if len(ops) == 0 {
		return 0
	}
	took := make([]time.Duration, len(ops))
	for i, op := range ops {
		took[i] = op.took
	}
	slices.Sort(took)
	return took[len(took)/2]
}
