package chart

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	leaseTTL = 10 * time.Second
	// holderCount is large enough for each of two balancers to send clients to each of two proxies.
	holderCount = 8
)

// holder is a client with default settings, which send no pings, that holds a lease and a watch.
type holder struct {
	client   *clientv3.Client
	lease    clientv3.LeaseID
	renewals <-chan *clientv3.LeaseKeepAliveResponse // closed if the lease expires
	events   clientv3.WatchChan
}

// holders are clients of the Service that watch the same key.
type holders struct {
	key string
	all []holder
}

// startHolders starts clients that run until the test ends. Their renewals are spread evenly over time,
// so that any fault comes just before one of them.
func (r *release) startHolders(t *testing.T) holders {
	t.Helper()
	h := holders{key: t.Name() + time.Now().String()}
	for ticks := time.Tick(leaseTTL / 3 / holderCount); len(h.all) < holderCount; <-ticks {
		client := r.connectWith(t, grpc.WithContextDialer(r.dial))
		t.Cleanup(func() { client.Close() })
		lease, err := client.Grant(r.ctx, int64(leaseTTL.Seconds()))
		must(t, err)
		renewals, err := client.KeepAlive(r.ctx, lease.ID)
		must(t, err)
		h.all = append(h.all, holder{client, lease.ID, renewals, client.Watch(r.ctx, h.key)})
	}
	return h
}

// awaitEvent writes the key through a client, and checks that this is the next event of every watch.
func (h holders) awaitEvent(t *testing.T, writer *clientv3.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(writer.Ctx(), leaseTTL)
	defer cancel()
	put, err := writer.Put(ctx, h.key, "")
	must(t, err)
	for i, holder := range h.all {
		select {
		case response := <-holder.events:
			if len(response.Events) != 1 || response.Events[0].Kv.ModRevision != put.Header.Revision {
				t.Errorf("watch %d got %v and the error %v, want revision %d", i, response.Events, response.Err(), put.Header.Revision)
			}
		case <-ctx.Done():
			t.Fatalf("watch %d got no event within %v", i, leaseTTL)
		}
	}
}

// awaitRenewals fails unless every lease is renewed after the time at which it would have expired if
// its renewals had stopped now.
func (h holders) awaitRenewals(t *testing.T) {
	t.Helper()
	expiry := time.Now().Add(leaseTTL)
	var readers sync.WaitGroup
	for i, holder := range h.all {
		readers.Go(func() {
			for range holder.renewals {
				if time.Now().After(expiry) {
					return
				}
			}
			t.Errorf("lease %d has expired", i)
		})
	}
	readers.Wait()
}

// write makes each client write with its lease until the caller calls stop. A write that fails, which
// clientv3 does not retry, fails the test.
func (h holders) write(t *testing.T) (stop func()) {
	t.Helper()
	const interval = 20 * time.Millisecond // short, so that a connection that is cut has a call in progress
	done := make(chan struct{})
	var callers sync.WaitGroup
	for i, holder := range h.all {
		callers.Go(func() {
			for ticks := time.Tick(interval); ; {
				select {
				case <-done:
					return
				case <-ticks:
				}
				ctx, cancel := context.WithTimeout(holder.client.Ctx(), pauseMax)
				_, err := holder.client.Put(ctx, fmt.Sprint("holder/", i), "", clientv3.WithLease(holder.lease))
				cancel()
				if err != nil {
					t.Errorf("a write of client %d has failed at %v: %v", i, time.Now().Format(time.TimeOnly), err)
					return
				}
			}
		})
	}
	return func() {
		close(done)
		callers.Wait()
	}
}
