package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

const (
	// lease-million has manyLeases leases with a TTL of manySeconds. As in clientv3, each is
	// renewed every third of its TTL.
	manyLeases  = 1_000_000
	manySeconds = 60
	manyEvery   = manySeconds * time.Second / 3
	// manyPause is the interval between checks for due renewals, as in clientv3.
	manyPause = 500 * time.Millisecond
	// grantingClients limits the clients that grant at once, so that no lease waits long for its
	// first renewal.
	grantingClients = 50

	// idleLeases is the number of leases in lease-memory. They are never renewed.
	idleLeases = 200_000

	// endingLeases is the number of leases that expire in the same second in lease-expiry.
	endingLeases = 100_000
	// endingAfter is the time until they expire, which must exceed the time to grant them. Baseline
	// put latency is measured during the quietTime before the expiry.
	endingAfter = 45 * time.Second
	quietTime   = 5 * time.Second
	// sampled is the number of those leases that are polled.
	sampled = 500
	// endingBound is the timeout for all of them to be revoked.
	endingBound = 2 * time.Minute

	// keptEvery is the interval between a lease's keepalives in lease-takeover, and keptTimeout is
	// the timeout of each.
	keptEvery   = 20 * time.Millisecond
	keptTimeout = 5 * time.Second
)

// leaseRows returns the rows with many leases.
func leaseRows() []row {
	many, ending, takeover := &manyRenewed{}, &ending{}, &takeover{}
	return []row{
		{
			name: "lease-million", clients: 1000, connections: 20, prepare: many.reset, load: many.load, steps: many.steps, oursOnly: true,
			about: "1000 clients renew a million 60 s leases, each every 20 s; a lost lease fails the run",
		},
		{
			name: "lease-memory", clients: 1000, connections: 20, load: idleLeasesOf, steps: untilDone(idleLeases),
			about: "grants of 200,000 long-lived leases; bytes_each is the memory growth per lease once idle",
		},
		{
			name: "lease-expiry", clients: 20, connections: 20, prepare: ending.grant, load: retryingPuts, steps: ending.steps,
			about: "puts by 20 clients while 100,000 leases expire in the same second; gap_ms is the time to revoke them all, quiet_p99_ms the baseline p99",
		},
		{
			name: "lease-takeover", clients: 40, connections: len(nodeNames()), prepare: takeover.reset, load: takeover.load, steps: takeover.steps, threeOnly: true,
			about: "continuous renewals of 40 leases while a lease owner is killed (etcd: the leader); gap_ms is the longest time without a response",
		},
	}
}

// manyRenewed is the state of one run of lease-million.
type manyRenewed struct {
	granted  atomic.Int64 // clients that have granted their share
	granting chan struct{}
}

func (a *manyRenewed) reset(context.Context, *target) error {
	a.granted.Store(0)
	a.granting = make(chan struct{}, grantingClients)
	return nil
}

func (a *manyRenewed) load(ctx context.Context, t *target, clients int, m *meter) error {
	group, calling := errgroup.WithContext(context.WithoutCancel(ctx))
	for client := range clients {
		group.Go(func() error {
			share := &share{first: int64(client*(manyLeases/clients) + 1), sent: make([]atomic.Int64, manyLeases/clients), meter: m}
			a.granting <- struct{}{}
			err := share.grant(calling, t.conn(client))
			<-a.granting
			if err != nil || ctx.Err() != nil {
				return err
			}
			a.granted.Add(1)
			return share.renew(ctx, calling, t.conn(client))
		})
	}
	return group.Wait()
}

// steps starts measuring once all leases are granted and being renewed.
func (a *manyRenewed) steps(ctx context.Context, st *stage) error {
	for a.granted.Load() < 1000 {
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return once(ctx, st)
}

// share is one client's share of the leases.
type share struct {
	first int64
	sent  []atomic.Int64 // time of each lease's last renewal, in Unix nanoseconds
	meter *meter
}

// grant grants the share's leases with limited concurrency.
func (s *share) grant(ctx context.Context, conn *grpc.ClientConn) error {
	const inFlight = 20
	lease := pb.NewLeaseClient(conn)
	group, granting := errgroup.WithContext(ctx)
	group.SetLimit(inFlight)
	for i := range s.sent {
		group.Go(func() error {
			_, err := lease.LeaseGrant(granting, &pb.LeaseGrantRequest{ID: s.first + int64(i), TTL: manySeconds})
			return err
		})
	}
	return group.Wait()
}

// renew renews each lease once per manyEvery, evenly spaced, over one stream.
func (s *share) renew(ctx, calling context.Context, conn *grpc.ClientConn) error {
	calling, cancel := context.WithCancel(calling)
	defer cancel()
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(calling)
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- s.receive(stream) }()
	for begun, at := time.Now(), 0; ctx.Err() == nil; {
		for due := int(time.Since(begun) * time.Duration(len(s.sent)) / manyEvery); at < due; at++ {
			lease := at % len(s.sent)
			s.sent[lease].Store(time.Now().UnixNano())
			if stream.Send(&pb.LeaseKeepAliveRequest{ID: s.first + int64(lease)}) != nil {
				return <-ended
			}
		}
		select {
		case err := <-ended:
			return err
		case <-time.After(manyPause):
		case <-ctx.Done():
		}
	}
	return nil
}

func (s *share) receive(stream pb.Lease_LeaseKeepAliveClient) error {
	for {
		answer, err := stream.Recv()
		switch {
		case err != nil:
			return err
		case answer.TTL <= 0:
			return fmt.Errorf("lease %d is lost", answer.ID)
		}
		s.meter.record(time.Since(time.Unix(0, s.sent[answer.ID-s.first].Load())))
	}
}

// idleLeasesOf grants long-lived leases and records each grant.
func idleLeasesOf(ctx context.Context, t *target, clients int, m *meter) error {
	err := grantMany(ctx, t, clients, idleLeases, func() int64 { return 24 * 3600 }, m)
	if err == nil {
		err = errAllDone
	}
	return err
}

// errAllDone ends a load that has finished its work, and the steps that wait for it.
var errAllDone = errors.New("all is done")

// untilDone measures until the load finishes, then records the memory growth per item created.
func untilDone(things int) steps {
	return func(ctx context.Context, st *stage) error {
		before, err := st.held("")
		if err != nil {
			return err
		}
		if err := st.open(); err != nil {
			return err
		}
		profiled := make(chan error, 1)
		go func() { profiled <- st.profile(context.WithoutCancel(ctx)) }()
		<-ctx.Done()
		if err := errors.Join(st.shut(), <-profiled); err != nil {
			return err
		}
		after, err := st.idleMemory(context.WithoutCancel(ctx))
		st.bytesEach = float64(after.residentBytes-before.residentBytes) / float64(things)
		return err
	}
}

// grantMany grants leases with IDs 1 to count. It calls ttl just before each grant.
func grantMany(ctx context.Context, t *target, clients, count int, ttl func() int64, m *meter) error {
	group, granting := errgroup.WithContext(ctx)
	var last atomic.Int64
	for client := range clients {
		lease := pb.NewLeaseClient(t.conn(client))
		group.Go(func() error {
			for id := last.Add(1); id <= int64(count); id = last.Add(1) {
				began := time.Now()
				if _, err := lease.LeaseGrant(granting, &pb.LeaseGrantRequest{ID: id, TTL: ttl()}); err != nil {
					return err
				}
				m.record(time.Since(began))
			}
			return nil
		})
	}
	return group.Wait()
}

// retryingPuts is a load of puts that retry after "too many requests", which etcd returns under this
// load.
func retryingPuts(ctx context.Context, t *target, clients int, m *meter) error {
	const backoff = 10 * time.Millisecond
	return closedLoop(func(conn *grpc.ClientConn, random *rand.Rand) call {
		put := putAnyKey(conn, random)
		return func(calling context.Context) error {
			for {
				err := put(calling)
				if status.Convert(err).Message() != rpctypes.ErrorDesc(rpctypes.ErrGRPCRequestTooManyRequests) {
					return err
				}
				m.failed(err)
				if pause(ctx, backoff) != nil {
					return nil //nolint:nilerr // the end of the load is not an error
				}
			}
		}
	})(ctx, t, clients, m)
}

// ending is the state of one run of lease-expiry.
type ending struct {
	lease pb.LeaseClient
	at    time.Time // expiry time of all leases
	// sample holds the IDs of sampled leases that may still exist.
	sample []int64
}

// grant grants all leases with TTLs that end at the same time.
func (e *ending) grant(ctx context.Context, t *target) error {
	const clients = 1000
	e.sample = e.sample[:0]
	for id := int64(1); id <= endingLeases; id += endingLeases / sampled {
		e.sample = append(e.sample, id)
	}
	rand.Shuffle(len(e.sample), func(i, j int) { e.sample[i], e.sample[j] = e.sample[j], e.sample[i] })
	e.lease, e.at = pb.NewLeaseClient(t.conn(0)), time.Now().Add(endingAfter)
	ttl := func() int64 { return int64(time.Until(e.at)/time.Second) + 1 }
	if err := grantMany(ctx, t, clients, endingLeases, ttl, &meter{}); err != nil {
		return err
	}
	if time.Until(e.at) < 2*quietTime {
		return fmt.Errorf("the grants took all of the %v until the leases end", endingAfter)
	}
	return nil
}

func (e *ending) steps(ctx context.Context, st *stage) error {
	if err := pause(ctx, time.Until(e.at)-quietTime-st.warmup); err != nil {
		return err
	}
	st.meter.setOpen(true)
	if err := pause(ctx, quietTime-time.Second); err != nil {
		return err
	}
	st.quietP99 = st.meter.forget(0.99)
	st.meter.setOpen(false)
	if err := pause(ctx, time.Until(e.at)); err != nil {
		return err
	}
	if err := st.open(); err != nil {
		return err
	}
	profiled := make(chan error, 1)
	go func() { profiled <- st.profile(ctx) }()
	defer func() { <-profiled }()
	const every = 200 * time.Millisecond
	for begun := time.Now(); time.Since(begun) < endingBound; {
		if err := pause(ctx, every); err != nil {
			return err
		}
		gone, err := e.gone(ctx)
		if err != nil {
			return err
		}
		if gone {
			st.gaps = append(st.gaps, time.Since(e.at))
			return st.shut()
		}
	}
	return fmt.Errorf("not all leases are gone %v after their end", endingBound)
}

// gone reports whether all leases are gone. Listing them would disturb the measurement, so it polls
// the sample in small batches and stops at the first batch with a live lease. Live leases move to
// the end of the sample. It lists all leases only once the sample is empty.
func (e *ending) gone(ctx context.Context) (bool, error) {
	const few = 25
	for len(e.sample) > 0 {
		some := e.sample[:min(few, len(e.sample))]
		left := make([]int64, len(some))
		group, looking := errgroup.WithContext(ctx)
		for i, id := range some {
			group.Go(func() error {
				answer, err := e.lease.LeaseTimeToLive(looking, &pb.LeaseTimeToLiveRequest{ID: id})
				left[i] = answer.GetTTL()
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return false, err
		}
		e.sample = e.sample[len(some):]
		there := 0
		for i, id := range some {
			if left[i] >= 0 {
				e.sample = append(e.sample, id)
				there++
			}
		}
		if there > 0 {
			return false, nil
		}
	}
	list, err := e.lease.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	return err == nil && len(list.Leases) == 0, err
}

// takeover is the state of one run of lease-takeover.
type takeover struct{ longest atomic.Int64 }

func (k *takeover) reset(context.Context, *target) error {
	k.longest.Store(0)
	return nil
}

// load renews each lease continuously.
func (k *takeover) load(ctx context.Context, t *target, clients int, m *meter) error {
	group, calling := errgroup.WithContext(context.WithoutCancel(ctx))
	for client := range clients {
		group.Go(func() error {
			granted, err := pb.NewLeaseClient(t.conn(client)).LeaseGrant(calling, &pb.LeaseGrantRequest{TTL: leaseSeconds})
			if err != nil {
				return err
			}
			return k.renew(ctx, calling, t, client, func(int64) int64 { return granted.ID }, m)
		})
	}
	return group.Wait()
}

// renewer is the state of a client that has one keepalive in flight at a time.
type renewer struct {
	// lease returns the lease that is next after the given number of renewals.
	lease   func(renewed int64) int64
	renewed int64
	// last is the time of the latest response.
	last time.Time
}

// renew runs one client until ctx ends. It moves to the next endpoint when its stream breaks.
func (k *takeover) renew(
	ctx, calling context.Context, t *target, client int, lease func(renewed int64) int64, m *meter,
) error {
	r := &renewer{lease: lease, last: time.Now()}
	for at := client; ctx.Err() == nil; at++ {
		err := k.keep(ctx, calling, t.conn(at), r, m)
		m.failed(err)
		if errors.Is(err, errLost) {
			return err
		}
	}
	return nil
}

var errLost = errors.New("a lease is lost")

// keep renews leases over one stream until the stream breaks.
func (k *takeover) keep(ctx, calling context.Context, conn *grpc.ClientConn, r *renewer, m *meter) error {
	calling, cancel := context.WithCancel(calling)
	defer cancel()
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(calling)
	for err == nil && ctx.Err() == nil {
		began := time.Now()
		if err = stream.Send(&pb.LeaseKeepAliveRequest{ID: r.lease(r.renewed)}); err != nil {
			return err
		}
		timer := time.AfterFunc(keptTimeout, cancel)
		var answer *pb.LeaseKeepAliveResponse
		answer, err = stream.Recv()
		timer.Stop()
		if err != nil {
			return err
		}
		if answer.TTL <= 0 {
			return errLost
		}
		now := time.Now()
		m.record(now.Sub(began))
		for gap := int64(now.Sub(r.last)); ; {
			if old := k.longest.Load(); gap <= old || k.longest.CompareAndSwap(old, gap) {
				break
			}
		}
		r.last = now
		r.renewed++
		err = pause(ctx, keptEvery)
	}
	return err
}

// steps kills a lease owner: a lease-service in the split system, otherwise the leader.
func (k *takeover) steps(ctx context.Context, st *stage) error {
	if err := pause(ctx, st.warmup+3*time.Second); err != nil { // let startup effects settle
		return err
	}
	victim := st.owner
	if victim == "" {
		leader, err := st.nodes.leader(ctx, st.nodes.names)
		if err != nil {
			return err
		}
		victim = leader
	}
	k.longest.Store(0)
	if err := st.open(); err != nil {
		return err
	}
	if err := st.nodes.kill(ctx, victim); err != nil {
		return err
	}
	if err := pause(ctx, 2*keptTimeout); err != nil {
		return err
	}
	st.gaps = append(st.gaps, time.Duration(k.longest.Load()))
	return st.shut()
}
