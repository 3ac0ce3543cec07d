package chart

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	keyPrefix     = "load/"
	writeInterval = 100 * time.Millisecond
	writeTimeout  = 3 * time.Second
	// pauseMax is the longest time without an acknowledged write that counts as available. It allows
	// for a write that times out, an election and a new connection.
	pauseMax = 8 * time.Second
)

// workload writes each of a sequence of keys once, and watches them.
type workload struct {
	client *clientv3.Client
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	sent   int

	mu           sync.Mutex
	acknowledged map[string]int64 // the revision of each key
	lastWrite    time.Time
	longestPause time.Duration
	unwatched    map[string]bool // acknowledged since the start, and not yet seen by the watch
	watched      map[string]bool
	watchFailure error
}

// start starts the workload, which takes over the client. It can be started again after stop.
func (w *workload) start(ctx context.Context, client *clientv3.Client) {
	ctx, w.cancel = context.WithCancel(ctx)
	w.client, w.lastWrite, w.unwatched, w.watched = client, time.Now(), map[string]bool{}, map[string]bool{}
	events := client.Watch(ctx, keyPrefix, clientv3.WithPrefix()) // returns once the watch exists
	w.tasks.Go(func() { w.watch(ctx, events) })
	w.tasks.Go(func() {
		for ticks := time.Tick(writeInterval); ctx.Err() == nil; <-ticks {
			w.write(ctx)
		}
	})
}

func (w *workload) stop() {
	if w.client != nil {
		w.cancel()
		w.tasks.Wait()
		w.client.Close()
		w.client = nil
	}
}

func (w *workload) write(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	w.sent++
	key := fmt.Sprint(keyPrefix, w.sent)
	response, err := w.client.Put(ctx, key, key)
	if err != nil {
		return // the key may or may not exist
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acknowledged[key] = response.Header.Revision
	w.longestPause, w.lastWrite = max(w.longestPause, time.Since(w.lastWrite)), time.Now()
	if !w.watched[key] {
		w.unwatched[key] = true
	}
}

func (w *workload) watch(ctx context.Context, events clientv3.WatchChan) {
	var revision int64
	var ended error
	for response := range events {
		ended = response.Err()
		w.mu.Lock()
		for _, e := range response.Events {
			if e.Kv.ModRevision <= revision {
				w.watchFailure = fmt.Errorf("the watch got revision %d after %d", e.Kv.ModRevision, revision)
			}
			revision, w.watched[string(e.Kv.Key)] = e.Kv.ModRevision, true
			delete(w.unwatched, string(e.Kv.Key))
		}
		w.mu.Unlock()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil {
		w.watchFailure = fmt.Errorf("the watch has ended: %w", ended)
	}
}

// takeLongestPause returns the longest time between two acknowledged writes since its last call.
func (w *workload) takeLongestPause() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	longest := w.longestPause
	w.longestPause = 0
	return longest
}

// verify waits for another write, and checks that every acknowledged one has reached the watch and is
// stored with its revision. It returns their number.
func (w *workload) verify(t *testing.T, c *cluster) int {
	t.Helper()
	want := w.awaitWatchedWrite(t, c)
	var stored *clientv3.GetResponse
	c.await(t, func(ctx context.Context) (err error) {
		stored, err = w.client.Get(ctx, keyPrefix, clientv3.WithPrefix())
		return err
	})
	got := map[string]int64{}
	for _, kv := range stored.Kvs {
		if string(kv.Value) == string(kv.Key) {
			got[string(kv.Key)] = kv.ModRevision
		}
	}
	for key, revision := range want {
		if got[key] != revision {
			t.Fatalf("%s was acknowledged at revision %d, and is stored at %d", key, revision, got[key])
		}
	}
	return len(want)
}

// awaitWatchedWrite waits for a new write and for an instant at which the watch has seen all writes,
// and returns them.
func (w *workload) awaitWatchedWrite(t *testing.T, c *cluster) map[string]int64 {
	t.Helper()
	began := time.Now()
	var writes map[string]int64
	c.await(t, func(context.Context) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		must(t, w.watchFailure)
		if !w.lastWrite.After(began) || len(w.unwatched) > 0 {
			return fmt.Errorf("the last write was at %v, and the watch lacks %d", w.lastWrite, len(w.unwatched))
		}
		writes = maps.Clone(w.acknowledged)
		return nil
	})
	return writes
}
