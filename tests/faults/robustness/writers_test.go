package robustness

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// counterPrefix begins the keys of the clients that write during a disaster.
const counterPrefix = "counter/"

// startCounters starts a client for each member, which keeps increasing a number under its own key. stop ends them, and
// returns the last acknowledged number of each key.
func (d *disaster) startCounters(t *testing.T) (stop func() map[string]int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	var mu sync.Mutex
	acknowledged := map[string]int{}
	for _, name := range d.members() {
		kv, key := d.kv[name], counterPrefix+name
		clients.Go(func() {
			for next := 1; clock.Pause(ctx, probeEvery*d.scale) == nil; next++ {
				if d.raise(ctx, kv, key, next) == nil {
					mu.Lock()
					acknowledged[key] = next
					mu.Unlock()
				}
			}
		})
	}
	stop = func() map[string]int {
		cancel()
		clients.Wait()
		return acknowledged
	}
	t.Cleanup(func() { stop() })
	return stop
}

// raise sets a key to a number unless it has a higher one, so that a request that arrives late changes nothing.
func (d *disaster) raise(ctx context.Context, kv pb.KVClient, key string, number int) error {
	ctx, cancel := d.withTimeout(ctx, recent)
	defer cancel()
	value := fmt.Appendf(nil, "%08d", number) // sorts like the number
	_, err := kv.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte(key), Target: pb.Compare_VALUE, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Value{Value: value}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: value}}}},
	})
	return err
}

// checkCounters requires that no key has gone back behind an acknowledged write.
func (d *disaster) checkCounters(t *testing.T, acknowledged map[string]int) {
	t.Helper()
	var values map[string]string
	d.eventually(t, recoverTimeout, func() (err error) {
		values, err = d.read(t, d.first[0])
		return err
	})
	for key, least := range acknowledged {
		number, _ := strconv.Atoi(values[key]) // 0 for a missing key
		require.GreaterOrEqual(t, number, least, "VIOLATION in %s: an acknowledged write of %s is lost", d.current, key)
	}
}
