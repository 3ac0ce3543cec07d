package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
)

// resource is one kind of object of the simulated Kubernetes control plane.
type resource struct {
	prefix       string
	count, bytes int
}

var (
	pods       = resource{"/registry/pods/", 10_000, 5 << 10}
	nodeLeases = resource{"/registry/leases/", 2000, 450}
	events     = resource{prefix: "/registry/events/", bytes: 450} // created during the run
)

const (
	apiServers    = 3
	namespaceSize = 200 // objects in the paged list
	pageSize      = 100
	eventsTTL     = 3600 // seconds
)

func (r resource) namespace(n int) string {
	return fmt.Sprintf("%sns-%04d/", r.prefix, n/namespaceSize)
}

func (r resource) key(n int) []byte { return fmt.Appendf(nil, "%sobject-%07d", r.namespace(n), n) }

// under returns a request for all keys with the prefix, which must end in a slash.
func under(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefix[:len(prefix)-1] + "0")}
}

// create writes all objects of the resource.
func (r resource) create(ctx context.Context, t *target) error {
	group, ctx := errgroup.WithContext(ctx)
	for client := range loadClients {
		group.Go(func() error {
			kv, v := pb.NewKVClient(t.conn(client)), value(rand.New(rand.NewPCG(2, uint64(client))), r.bytes)
			for n := client; n < r.count; n += loadClients {
				if _, err := kv.Put(ctx, &pb.PutRequest{Key: r.key(n), Value: v}); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

func createObjects(ctx context.Context, t *target) error {
	if err := pods.create(ctx, t); err != nil {
		return err
	}
	return nodeLeases.create(ctx, t)
}

// cache is what the API servers know of a resource.
type cache struct {
	resource
	revisions []atomic.Int64 // the mod revision of each object
}

func listRevisions(ctx context.Context, kv pb.KVClient, r resource) (*cache, error) {
	request := under(r.prefix)
	request.KeysOnly = true
	listed, err := kv.Range(ctx, request)
	if err != nil {
		return nil, err
	}
	c := &cache{resource: r, revisions: make([]atomic.Int64, len(listed.Kvs))}
	for n, kv := range listed.Kvs {
		c.revisions[n].Store(kv.ModRevision)
	}
	return c, nil
}

// controlPlane is the state of the load that API servers put on the store.
type controlPlane struct {
	target       *target
	meter        *meter
	began        time.Time
	filler       []byte
	large, small *cache
	lease        int64
	created      int          // events so far
	revision     atomic.Int64 // of a recent write
}

// controlPlaneLoad returns the load of a control plane with the given calls per second. The meter's latencies are
// those of writes.
func controlPlaneLoad(perSecond int64) load {
	return func(ctx context.Context, t *target, _ int, m *meter) (err error) {
		c := &controlPlane{target: t, meter: m, began: time.Now(), filler: value(rand.New(rand.NewPCG(6, 0)), pods.bytes)}
		if c.large, err = listRevisions(ctx, c.kv(0), pods); err != nil {
			return err
		}
		if c.small, err = listRevisions(ctx, c.kv(0), nodeLeases); err != nil {
			return err
		}
		granted, err := pb.NewLeaseClient(t.conn(0)).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: eventsTTL})
		if err != nil {
			return err
		}
		c.lease = granted.ID
		m.perSecond.Store(perSecond)
		return c.run(ctx)
	}
}

func (c *controlPlane) kv(client int) pb.KVClient { return pb.NewKVClient(c.target.conn(client)) }

func (c *controlPlane) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	for server := range apiServers {
		stream, err := c.watch(ctx, server)
		if err != nil {
			return err
		}
		progress := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
		group.Go(func() error { return c.receive(ctx, stream) })
		group.Go(func() error {
			return periodically(ctx, 100*time.Millisecond, func(context.Context) error { return stream.Send(progress) })
		})
	}
	group.Go(func() error { return periodically(ctx, time.Second, c.countAndList) })
	group.Go(func() error { return periodically(ctx, 4*time.Second, c.compact) })
	group.Go(func() error { return openLoop(ctx, &c.meter.perSecond, c.next) })
	c.meter.start()
	return group.Wait()
}

// next chooses a call: 70% updates, of which a third are of large objects, 10% new events and 20% gets.
func (c *controlPlane) next(random *rand.Rand, due time.Time) call {
	kv, objects := c.kv(random.IntN(apiServers)), c.small
	if random.IntN(3) == 0 {
		objects = c.large
	}
	n := random.IntN(objects.count)
	switch share := random.IntN(10); {
	case share < 7:
		return func(ctx context.Context) error { return c.update(ctx, kv, objects, n, due) }
	case share < 8:
		c.created++
		put := &pb.PutRequest{Key: events.key(c.created), Value: c.stamped(events, due), Lease: c.lease}
		return func(ctx context.Context) error {
			_, err := kv.Put(ctx, put)
			c.meter.record(time.Since(due))
			return err
		}
	default:
		return func(ctx context.Context) error {
			_, err := kv.Range(ctx, &pb.RangeRequest{Key: objects.key(n)})
			c.meter.count(&c.meter.reads)
			return err
		}
	}
}

// stamped returns a value that begins with the time at which its write was due.
func (c *controlPlane) stamped(r resource, due time.Time) []byte {
	v := bytes.Clone(c.filler[:r.bytes])
	binary.LittleEndian.PutUint64(v, uint64(due.Sub(c.began)))
	return v
}

// update writes an object unless it has changed, and otherwise reads it, as an API server does.
func (c *controlPlane) update(ctx context.Context, kv pb.KVClient, objects *cache, n int, due time.Time) error {
	key, known := objects.key(n), &objects.revisions[n]
	response, err := kv.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: known.Load()}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: c.stamped(objects.resource, due)}}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
	})
	if err != nil {
		return err
	}
	c.meter.record(time.Since(due))
	c.revision.Store(response.Header.Revision)
	if response.Succeeded {
		known.Store(response.Header.Revision)
	} else {
		known.Store(response.Responses[0].GetResponseRange().Kvs[0].ModRevision)
	}
	return nil
}

// watch opens one API server's stream, with a watch on each resource.
func (c *controlPlane) watch(ctx context.Context, server int) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(c.target.conn(server)).Watch(ctx)
	if err != nil {
		return nil, err
	}
	for _, r := range []resource{pods, nodeLeases, events} {
		all := under(r.prefix)
		if err := createWatch(stream, &pb.WatchCreateRequest{Key: all.Key, RangeEnd: all.RangeEnd, PrevKv: true}); err != nil {
			return nil, err
		}
	}
	return stream, nil
}

// receive records the latency of each event, from when its write was due.
func (c *controlPlane) receive(ctx context.Context, stream pb.Watch_WatchClient) error {
	return eachResponse(ctx, stream, func(r *pb.WatchResponse) {
		for _, event := range r.Events {
			c.meter.delivered(time.Since(c.began) - time.Duration(binary.LittleEndian.Uint64(event.Kv.Value)))
		}
	})
}

// countAndList counts the large objects, and lists one namespace in pages.
func (c *controlPlane) countAndList(ctx context.Context) error {
	kv, count := c.kv(rand.IntN(apiServers)), under(pods.prefix)
	count.CountOnly = true
	if _, err := kv.Range(ctx, count); err != nil {
		return err
	}
	list := under(pods.namespace(rand.IntN(pods.count)))
	list.Limit = pageSize
	for began := time.Now(); ; {
		page, err := kv.Range(ctx, list)
		if err != nil {
			return err
		}
		if !page.More {
			c.meter.observe(&c.meter.pagedLists, time.Since(began))
			return nil
		}
		list.Key, list.Revision = append(bytes.Clone(page.Kvs[len(page.Kvs)-1].Key), 0), page.Header.Revision
	}
}

// compact compacts up to the revision that it saw a second ago. The delay lets lists and watches finish.
func (c *controlPlane) compact(ctx context.Context) error {
	revision := c.revision.Load()
	if err := pause(ctx, time.Second); err != nil {
		return err
	}
	_, err := c.kv(0).Compact(ctx, &pb.CompactionRequest{Revision: revision})
	if errors.Is(err, rpctypes.ErrGRPCCompacted) { // no write has finished since the last one
		return nil
	}
	return err
}
