package overload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// container is a standalone member with the settings that it would take from a cgroup's limit. It measures
// the anonymous memory of the process, for which the kernel would kill it.
type container struct {
	endpoint string
	conn     *grpc.ClientConn
	pid      int
	limitKiB int
	// keySuffix lengthens the keys that store writes.
	keySuffix string
}

func startContainer(t *testing.T, limitMiB int) *container {
	t.Helper()
	c := withLimit(t, framework.Standalone(t, framework.Options{}), fmt.Sprint(limitMiB<<20/100*85), "s1")
	endpoint := c.Endpoints()[0]
	return &container{endpoint: endpoint, conn: c.Conn(t, endpoint), pid: c.PID(t, "s1"), limitKiB: limitMiB << 10}
}

// within runs a step, and checks the highest memory that it sees meanwhile.
func (c *container) within(t *testing.T, name string, step func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		done, peak := make(chan struct{}), make(chan int)
		go func() {
			highest := 0
			for {
				text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.pid))
				_, rest, _ := strings.Cut(string(text), "RssAnon:")
				var kib int
				fmt.Sscan(rest, &kib)
				highest = max(highest, kib)
				select {
				case <-time.After(2 * time.Millisecond):
				case <-done:
					peak <- highest
					return
				}
			}
		}()
		defer func() {
			close(done)
			kib := <-peak
			t.Logf("peak: %d MiB", kib>>10)
			require.Positive(t, kib)
			require.Less(t, kib, c.limitKiB)
		}()
		step(t)
	})
}

// store writes keys under "k", and returns the number of their leases. Each lease, from ID 1 on, is filled
// until the member refuses more keys.
func (c *container) store(t *testing.T, keys, perTxn int, valueBytes func(n int) int) (lease int64) {
	t.Helper()
	grant := func() {
		lease++
		_, err := pb.NewLeaseClient(c.conn).LeaseGrant(bounded(t), &pb.LeaseGrantRequest{ID: lease, TTL: 3600})
		require.NoError(t, err)
	}
	grant()
	for stored := 0; stored < keys; {
		txn := &pb.TxnRequest{}
		for n := stored; n < stored+perTxn; n++ {
			key := fmt.Appendf(nil, "k%06d%s", n, c.keySuffix)
			put := &pb.PutRequest{Key: key, Value: make([]byte, valueBytes(n)), Lease: lease}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		if _, err := pb.NewKVClient(c.conn).Txn(bounded(t), txn); err != nil {
			require.ErrorContains(t, err, "use another lease")
			grant()
			continue
		}
		stored += perTxn
	}
	return lease
}

func (c *container) revision(t *testing.T) int64 {
	t.Helper()
	response, err := pb.NewKVClient(c.conn).Range(bounded(t), &pb.RangeRequest{Key: []byte("none")})
	require.NoError(t, err)
	return response.GetHeader().GetRevision()
}

// method is a call of the API. path is empty if the JSON API lacks it.
type method struct {
	name, path string
	request    proto.Message
}

var (
	rangeCall    = method{pb.KV_Range_FullMethodName, "kv/range", &pb.RangeRequest{}}
	streamCall   = method{pb.KV_RangeStream_FullMethodName, "", &pb.RangeRequest{}}
	txnCall      = method{pb.KV_Txn_FullMethodName, "kv/txn", &pb.TxnRequest{}}
	deleteCall   = method{pb.KV_DeleteRange_FullMethodName, "kv/deleterange", &pb.DeleteRangeRequest{}}
	leaseCall    = method{pb.Lease_LeaseTimeToLive_FullMethodName, "lease/timetolive", &pb.LeaseTimeToLiveRequest{}}
	hashCall     = method{pb.Maintenance_HashKV_FullMethodName, "maintenance/hashkv", &pb.HashKVRequest{}}
	snapshotCall = method{pb.Maintenance_Snapshot_FullMethodName, "maintenance/snapshot", &pb.SnapshotRequest{}}
	defragCall   = method{pb.Maintenance_Defragment_FullMethodName, "maintenance/defragment", &pb.DefragmentRequest{}}
)

// try makes a call over gRPC and JSON. Unless it must be served, it may be refused without an effect.
func (c *container) try(t *testing.T, m method, request object, served bool) {
	text, err := json.Marshal(request)
	require.NoError(t, err)
	over := func(api string, call func(ctx context.Context) error) {
		c.within(t, fmt.Sprintf("%s %s %.130s", api, path.Base(m.name), text), func(t *testing.T) {
			before := c.revision(t)
			if err := call(bounded(t)); served {
				require.NoError(t, err)
			} else if err != nil {
				require.ErrorContains(t, err, "does not fit into the server's memory limit")
				require.Equal(t, before, c.revision(t))
			}
		})
	}
	over("gRPC", func(ctx context.Context) error {
		message := m.request.ProtoReflect().New().Interface()
		stream, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, m.name, grpc.MaxCallRecvMsgSize(1<<30))
		if err != nil {
			return err
		}
		if err := errors.Join(protojson.Unmarshal(text, message), stream.SendMsg(message)); err != nil {
			return err
		}
		_, err = readAll(stream)
		return err
	})
	if m.path != "" {
		over("JSON", func(ctx context.Context) error {
			_, err := postAndRead(ctx, c.endpoint+"/v3/"+m.path, request)
			return err
		})
	}
}

// everyKey returns a request for all stored keys with the given options.
func everyKey(options object) object {
	request := object{"key": []byte("k"), "range_end": []byte("l")}
	maps.Copy(request, options)
	return request
}

// tryEveryCall tries each call and option whose memory can grow with the data.
func (c *container) tryEveryCall(t *testing.T, listFits bool) {
	past := c.revision(t) - 1
	for _, options := range []object{nil, {"serializable": true}, {"revision": past}, {"sort_target": "MOD"}} {
		c.try(t, rangeCall, everyKey(options), listFits)
		c.try(t, streamCall, everyKey(options), true)
	}
	for _, options := range []object{{"keys_only": true}, {"count_only": true}, {"limit": 5}} {
		c.try(t, rangeCall, everyKey(options), true)
		c.try(t, streamCall, everyKey(options), true)
	}
	c.try(t, rangeCall, everyKey(object{"sort_order": "DESCEND", "min_mod_revision": 3}), listFits)
	c.try(t, rangeCall, everyKey(object{"sort_order": "DESCEND", "sort_target": "CREATE", "limit": 1}), true)
	byValue := everyKey(object{"sort_order": "ASCEND", "sort_target": "VALUE", "limit": 1, "keys_only": true})
	c.try(t, rangeCall, byValue, false)
	c.try(t, streamCall, everyKey(object{"sort_target": "VALUE"}), false)

	own := []byte("own")
	put := object{"request_put": object{"key": own, "value": make([]byte, 1<<20)}}
	remove := everyKey(object{"prev_kv": true})
	for _, ops := range [][]object{
		slices.Repeat([]object{{"request_range": everyKey(object{"keys_only": true})}}, 100),
		append([]object{put}, slices.Repeat([]object{{"request_range": object{"key": own}}}, 120)...),
		{{"request_range": everyKey(nil)}, put},
		{{"request_range": byValue}, put},
		{{"request_txn": object{"success": []object{{"request_delete_range": remove}}}}},
	} {
		c.try(t, txnCall, object{"success": ops}, false)
	}
	differs := everyKey(object{"target": "VALUE", "result": "NOT_EQUAL", "value": own})
	c.try(t, txnCall, object{"compare": []object{differs}, "success": []object{put}}, true)
	c.try(t, deleteCall, remove, false)
	c.try(t, leaseCall, object{"ID": 1, "keys": true}, true)
	c.within(t, "concurrent keys of a lease", func(t *testing.T) {
		group, ctx := errgroup.WithContext(bounded(t))
		for range 8 {
			group.Go(func() error {
				_, err := postAndRead(ctx, c.endpoint+"/v3/"+leaseCall.path, object{"ID": 1, "keys": true})
				return err
			})
		}
		require.NoError(t, group.Wait())
	})
	ownKeys := slices.Repeat([]object{{"request_range": object{"key": own, "keys_only": true}}}, 120)
	c.try(t, txnCall, object{"success": append([]object{put}, ownKeys...)}, true)
	for _, m := range []method{hashCall, snapshotCall, defragCall} {
		c.try(t, m, object{}, true)
	}
}

// deleteWatched deletes all keys. A watch with prev_kv must get them or end as compacted.
func (c *container) deleteWatched(t *testing.T) {
	watch := overHTTP(t, c.endpoint, "/v3/watch", object{"create_request": everyKey(object{"prev_kv": true})})
	require.NoError(t, readLarge(watch, 1))
	_, err := postAndRead(bounded(t), c.endpoint+"/v3/kv/deleterange", everyKey(nil))
	if err != nil {
		require.ErrorContains(t, err, "does not fit into the server's memory limit")
		return
	}
	message, err := watch()
	require.NoError(t, err)
	require.Regexp(t, "compact_revision|prev_kv", string(message))
}

func TestNoCallExceedsTheMemoryLimit(t *testing.T) {
	need.FullRun(t)
	t.Run("large values", func(t *testing.T) {
		c := startContainer(t, 96)
		c.store(t, 6000, 50, func(n int) int { // a sample would miss the large ones
			if n%50 == 49 {
				return 1_000_000
			}
			return 20
		})
		c.tryEveryCall(t, false)
		c.within(t, "watched delete", c.deleteWatched)
	})
	t.Run("many keys", func(t *testing.T) {
		c := startContainer(t, 128)
		c.store(t, 200_000, 125, func(int) int { return 20 })
		c.tryEveryCall(t, true)
		c.try(t, deleteCall, everyKey(object{"range_end": []byte("k03")}), true)
		c.within(t, "watched delete", c.deleteWatched)
	})
}

func TestALargeDeletionThatFitsIsServed(t *testing.T) {
	need.FullRun(t)
	const keys, perTxn = 225_000, 125
	c := startContainer(t, 256)
	for first := 0; first < keys; first += perTxn {
		txn := &pb.TxnRequest{}
		for n := first; n < first+perTxn; n++ {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%049d", n)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		_, err := pb.NewKVClient(c.conn).Txn(bounded(t), txn)
		require.NoError(t, err)
	}
	c.try(t, defragCall, object{}, true) // commits
	c.within(t, "watched delete", func(t *testing.T) {
		watch := overHTTP(t, c.endpoint, "/v3/watch", object{"create_request": everyKey(nil)})
		require.NoError(t, readLarge(watch, 1))
		_, err := postAndRead(bounded(t), c.endpoint+"/v3/kv/deleterange", everyKey(nil))
		require.NoError(t, err)
		require.NoError(t, readLarge(watch, 50*keys))
	})
	c.try(t, defragCall, object{}, true)
}

func TestLargeLeasesEndWithinTheMemoryLimit(t *testing.T) {
	need.FullRun(t)
	for suffixBytes, keys := range map[int]int{0: 200_000, 4000: 6000} {
		t.Run(fmt.Sprint(keys, " keys"), func(t *testing.T) {
			c := startContainer(t, 128)
			c.keySuffix = strings.Repeat("x", suffixBytes)
			leases := c.store(t, keys, 125, func(int) int { return 20 })
			kv := pb.NewKVClient(c.conn)
			_, err := kv.Put(bounded(t), &pb.PutRequest{Key: []byte("k000001" + c.keySuffix), Lease: 1})
			require.NoError(t, err, "the lease already has this key")
			for n := 0; n < 125 && err == nil; n++ { // it had no room for one more transaction
				key := fmt.Appendf(nil, "j%06d%s", n, c.keySuffix)
				_, err = kv.Put(bounded(t), &pb.PutRequest{Key: key, Lease: 1})
			}
			require.ErrorContains(t, err, "use another lease")
			c.try(t, deleteCall, everyKey(nil), false)
			c.within(t, "revoke all", func(t *testing.T) {
				group, ctx := errgroup.WithContext(bounded(t))
				for n := range leases {
					group.Go(func() error {
						_, err := pb.NewLeaseClient(c.conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: n + 1})
						return err
					})
				}
				require.NoError(t, group.Wait())
				_, err := pb.NewMaintenanceClient(c.conn).Defragment(bounded(t), &pb.DefragmentRequest{}) // commits
				require.NoError(t, err)
			})
		})
	}
}
