package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// largeOps is somewhat more than one request of 1.5 MB has room for. Where each operation looks at all others, that takes half a minute or more, in
// which no member applies anything else; otherwise a second or two, and some more under the race detector.
const (
	largeOps     = 200_000
	largeTimeMax = 15 * time.Second
)

// used returns the process's CPU time, which does not depend on the machine's load.
func used(tb testing.TB) time.Duration {
	tb.Helper()
	var usage syscall.Rusage
	require.NoError(tb, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func putOp(req *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: req}}
}

func deleteOp(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)},
	}}
}

// runLarge runs a transaction that the API layer accepts.
func runLarge(t *testing.T, s *State, b *bucket, ops []*pb.RequestOp) Effects {
	t.Helper()
	before := used(t)
	req := &pb.TxnRequest{Success: ops}
	require.NoError(t, CheckTxn(req, len(ops)))
	_, eff, err := s.Txn(req, b.env())
	require.NoError(t, err)
	require.Less(t, used(t)-before, largeTimeMax)
	return eff
}

func TestLargeTransactionsOnLeases(t *testing.T) {
	s, b := New(), newBucket(1)
	ops := make([]*pb.RequestOp, 0, largeOps+1)
	for i := range largeOps { // the last key first, as they are not deleted
		ops = append(ops, putOp(&pb.PutRequest{Key: fmt.Appendf(nil, "\xff%06d", largeOps-i), Lease: 1}))
	}
	eff := runLarge(t, s, b, append(ops, deleteOp("\xff", "\x00")))
	require.Len(t, eff.Writes, 2*largeOps)
	require.Empty(t, eff.Attach)
	require.Empty(t, eff.Detach)
}

func TestLargeTransactionsOfDeletesAndPuts(t *testing.T) {
	s, b := New(), newBucket()
	var first, second []*pb.RequestOp
	for i := range largeOps / 2 {
		first = append(first, putOp(&pb.PutRequest{Key: fmt.Appendf(nil, "b%06d", i), Value: []byte("v")}))
		second = append(second, deleteOp(fmt.Sprintf("a%06d", i), ""))
	}
	b.apply(runLarge(t, s, b, first))
	for i := range largeOps / 2 {
		second = append(second, putOp(&pb.PutRequest{Key: fmt.Appendf(nil, "b%06d", i), IgnoreValue: true}))
	}
	eff := runLarge(t, s, b, second)
	require.Len(t, eff.Writes, largeOps/2)
	require.Equal(t, "v", string(eff.Writes[0].KV.Value))
}

// Each operation on a range may visit all keys, so their total over nested transactions is limited.
func TestOperationsOnRangesAreBounded(t *testing.T) {
	const maxOps = 128
	leaf := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{
		Compare: slices.Repeat([]*pb.Compare{{Key: []byte("a"), RangeEnd: []byte("b")}}, 32),
	}}}
	middle := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{leaf}, 16)}}}
	request := &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{middle}, 16)}
	require.NoError(t, CheckTxn(request, maxOps), "8,192 in all")
	request.Compare = []*pb.Compare{{Key: []byte("a")}}
	require.NoError(t, CheckTxn(request, maxOps), "a single key does not count")
	request.Compare[0].RangeEnd = []byte("b")
	require.Equal(t, rpctypes.ErrGRPCTooManyOps, CheckTxn(request, maxOps))
}

// What a client sends is checked before anything else is read from the stream that it came on.
func TestLargeTransactionsAreCheckedAtOnce(t *testing.T) {
	const blocks = 100
	var ops []*pb.RequestOp
	for block := range blocks {
		var nested []*pb.RequestOp
		for i := range largeOps / blocks {
			nested = append(nested, deleteOp(fmt.Sprintf("%02d%04d", blocks-1-block, i), ""))
		}
		ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: nested}}})
	}
	before := used(t)
	require.NoError(t, CheckTxn(&pb.TxnRequest{Success: ops}, largeOps))
	require.Less(t, used(t)-before, largeTimeMax)
}

func TestUnionOfIntervals(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 1000 {
		var a, b, want intervals
		for range rng.IntN(20) {
			begin := rng.IntN(90)
			iv := interval{fmt.Sprintf("%02d", begin), fmt.Sprintf("%02d", begin+rng.IntN(9))}
			want.add(iv)
			if rng.IntN(2) == 0 {
				a.add(iv)
			} else {
				b.add(iv)
			}
		}
		require.Equal(t, want, a.union(b))
	}
}
