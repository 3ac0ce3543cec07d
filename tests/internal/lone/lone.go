// Package lone times the everyday calls of a client that makes one call at a time. The benchmark and the test
// of round trips share it.
package lone

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Prefix is that of all keys that the calls use.
const Prefix = "bench/lone/"

const (
	key  = Prefix + "key"
	ttlS = 60
)

// Client makes the calls over one connection.
type Client struct {
	etcd *clientv3.Client
	conn *grpc.ClientConn
	// follower is another client, beside a follower.
	follower pb.KVClient
	// settle is long enough for a write and the calls that follow it to end.
	settle time.Duration
}

// NewClient returns a Client for members that are a round trip apart. conn is the connection of etcd, and
// follower one to the site of a follower.
func NewClient(etcd *clientv3.Client, conn, follower *grpc.ClientConn, roundTrip time.Duration) *Client {
	return &Client{etcd: etcd, conn: conn, follower: pb.NewKVClient(follower), settle: 3*roundTrip + 10*time.Millisecond}
}

// Call is one timed call.
type Call struct {
	Name string
	// run prepares the call, makes it within timed, and cleans up.
	run func(c *Client, ctx context.Context, timed timer) error
}

type timer func(call func() error) error

// Calls returns all calls.
func Calls() []Call {
	return []Call{
		{"put", (*Client).put},
		{"event", (*Client).ownEvent},
		{"follower-event", (*Client).followersEvent},
		{"delete", (*Client).remove},
		{"get", (*Client).get},
		{"list", (*Client).list},
		{"members", (*Client).members},
		{"update", (*Client).update},
		{"lock", (*Client).handOver},
		{"resume", (*Client).resume},
		{"watch", (*Client).watchFromNow},
		{"progress", (*Client).progress},
		{"status", (*Client).status},
		{"grant", (*Client).grant},
		{"session", (*Client).grantAndKeepAlive},
		{"ttl", (*Client).timeToLive},
		{"revoke", (*Client).revoke},
	}
}

// Time makes a call once and returns its duration.
func (c *Client) Time(ctx context.Context, call Call) (took time.Duration, err error) {
	ctx, cancel := context.WithCancel(ctx) // ends the call's watches and streams
	defer cancel()
	err = call.run(c, ctx, func(timed func() error) error {
		began := time.Now()
		defer func() { took = time.Since(began) }()
		return timed()
	})
	if err != nil {
		return 0, fmt.Errorf("%s: %w", call.Name, err)
	}
	return took, nil
}

func errorOf[T any](_ T, err error) error { return err }

func (c *Client) put(ctx context.Context, timed timer) error {
	return timed(func() error { return errorOf(c.etcd.Put(ctx, key, "value")) })
}

func (c *Client) remove(ctx context.Context, timed timer) error {
	const removed = Prefix + "removed"
	if _, err := c.etcd.Put(ctx, removed, "value"); err != nil {
		return err
	}
	return timed(func() error { return errorOf(c.etcd.Delete(ctx, removed)) })
}

func (c *Client) get(ctx context.Context, timed timer) error {
	return timed(func() error { return errorOf(c.etcd.Get(ctx, key)) })
}

func (c *Client) list(ctx context.Context, timed timer) error {
	return timed(func() error { return errorOf(c.etcd.Get(ctx, Prefix, clientv3.WithPrefix())) })
}

func (c *Client) members(ctx context.Context, timed timer) error {
	return timed(func() error { return errorOf(c.etcd.MemberList(ctx)) })
}

func (c *Client) status(ctx context.Context, timed timer) error {
	maintenance := pb.NewMaintenanceClient(c.conn) // clientv3 would open another connection
	return timed(func() error { return errorOf(maintenance.Status(ctx, &pb.StatusRequest{})) })
}

// update reads a key, and writes it unless it has changed.
func (c *Client) update(ctx context.Context, timed timer) error {
	return timed(func() error {
		got, err := c.etcd.Get(ctx, key)
		if err != nil {
			return err
		}
		var revision int64
		for _, kv := range got.Kvs {
			revision = kv.GetModRevision()
		}
		unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
		return errorOf(c.etcd.Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, "updated")).Commit())
	})
}

// handOver lasts from the start of an unlock until a client that waits for the lock has it.
func (c *Client) handOver(ctx context.Context, timed timer) (err error) {
	var mutexes []*concurrency.Mutex
	for range 2 {
		session, failed := concurrency.NewSession(c.etcd, concurrency.WithContext(ctx))
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, session.Close()) }()
		mutexes = append(mutexes, concurrency.NewMutex(session, Prefix+"lock"))
	}
	if err := mutexes[0].Lock(ctx); err != nil {
		return err
	}
	locked := make(chan error, 1)
	go func() { locked <- mutexes[1].Lock(ctx) }()
	// etcd serves a new watch from a past revision only this often.
	const catchUp = 100 * time.Millisecond
	if err := clock.Pause(ctx, 3*c.settle+catchUp); err != nil { // for its write, its read and its watch
		return err
	}
	return timed(func() error {
		if err := mutexes[0].Unlock(ctx); err != nil {
			return err
		}
		return <-locked
	})
}
