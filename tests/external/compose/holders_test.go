package compose

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	holderCount = 25
	putTimeout  = 5 * time.Second
)

// holders are clients that each hold a watch and a short lease on their own connection, while another writes.
type holders struct {
	key     string
	clients []*clientv3.Client
	written atomic.Int64              // the revision of the last acknowledged put
	seen    [holderCount]atomic.Int64 // the revision of each watch's last event
	renewed [holderCount]atomic.Int64 // the number of keepalive responses
	// failedPuts counts errors other than timeouts, which a busy machine can cause.
	failedPuts atomic.Int64
	ctx        context.Context // its cause is the first loss
	stop       func()
}

func startHolders(t *testing.T, dial func() *clientv3.Client) *holders {
	t.Helper()
	ctx, fail := context.WithCancelCause(t.Context())
	var running sync.WaitGroup
	h := &holders{key: fmt.Sprint("held/", time.Now().UnixNano()), ctx: ctx}
	h.stop = func() {
		fail(nil)
		running.Wait()
		for _, client := range h.clients {
			_ = client.Close()
		}
	}
	t.Cleanup(h.stop)
	defer time.AfterFunc(recoverTimeout, func() { fail(errors.New("the clients cannot start")) }).Stop()
	for i := range holderCount {
		client := dial()
		h.clients = append(h.clients, client)
		lease, err := client.Grant(ctx, shortTTL)
		require.NoError(t, err)
		renewals, err := client.KeepAlive(ctx, lease.ID)
		require.NoError(t, err)
		watch := client.Watch(clientv3.WithRequireLeader(ctx), h.key)
		running.Go(func() { fail(h.follow(i, watch)) })
		running.Go(func() {
			for range renewals {
				h.renewed[i].Add(1)
			}
			fail(fmt.Errorf("lease %d is lost", i))
		})
	}
	writer := dial()
	running.Go(func() { h.write(t, writer) })
	h.intact(t, "at the start")
	return h
}

// write puts a new value each time, until the holders stop.
func (h *holders) write(t *testing.T, client *clientv3.Client) {
	t.Helper()
	for n := 0; h.ctx.Err() == nil; n++ {
		ctx, cancel := context.WithTimeout(h.ctx, putTimeout)
		if put, err := client.Put(ctx, h.key, strconv.Itoa(n)); err == nil {
			h.written.Store(put.Header.Revision)
		} else if ctx.Err() == nil {
			h.failedPuts.Add(1)
			t.Logf("put %d: %v", n, err)
		}
		cancel()
		time.Sleep(pollPause / 2)
	}
}

// follow returns an error when the watch ends, skips or repeats an event, or shows that a put ran twice.
func (h *holders) follow(i int, watch clientv3.WatchChan) error {
	values := map[string]bool{}
	for response := range watch {
		if err := response.Err(); err != nil {
			return fmt.Errorf("watch %d: %w", i, err)
		}
		for _, event := range response.Events {
			if event.Kv.Version != int64(len(values)+1) || values[string(event.Kv.Value)] {
				return fmt.Errorf("watch %d got %v after %d events", i, event.Kv, len(values))
			}
			values[string(event.Kv.Value)] = true
			h.seen[i].Store(event.Kv.ModRevision)
		}
	}
	return fmt.Errorf("watch %d has ended", i)
}

// intact waits until every holder has got a new event and has renewed its lease.
func (h *holders) intact(t *testing.T, when string) {
	t.Helper()
	begun := time.Now()
	written := h.written.Load()
	var renewed [holderCount]int64
	for i := range renewed {
		renewed[i] = h.renewed[i].Load()
	}
	for i := range renewed {
		for h.seen[i].Load() <= written+1 || h.renewed[i].Load() == renewed[i] { // one put may have been under way
			require.NoError(t, context.Cause(h.ctx), when)
			require.Less(t, time.Since(begun), recoverTimeout, "%s: client %d stands still", when, i)
			time.Sleep(pollPause)
		}
	}
	t.Logf("%s: all watches and leases went on within %v", when, time.Since(begun).Round(pollPause))
}
