package mvcc

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// summarize computes the summaries of a prefix from the stored changes, newest first.
func summarize(b *bucket, prefix string, from, to int64) (all []Summary) {
	for _, w := range b.writes {
		key := string(w.KeyValue().GetKey())
		if !strings.HasPrefix(key, prefix) || w.Rev.Main < from || w.Rev.Main > to {
			continue
		}
		if len(all) == 0 || all[len(all)-1].Revision != w.Rev.Main {
			all = append(all, Summary{Revision: w.Rev.Main, Prefix: key})
		}
		s := &all[len(all)-1]
		for !strings.HasPrefix(key, s.Prefix) {
			s.Prefix = s.Prefix[:len(s.Prefix)-1]
		}
		switch {
		case w.Tombstone:
			s.Deleted++
		case w.KV.GetCreateRevision() == w.Rev.Main:
			s.Created, s.Puts = s.Created+1, append(s.Puts, w.Rev)
		default:
			s.Updated, s.Puts = s.Updated+1, append(s.Puts, w.Rev)
		}
	}
	slices.Reverse(all)
	return all
}

// writeRandomly deletes a prefix, or puts a few keys in key order.
func writeRandomly(t *testing.T, s *State, b *bucket, rng *rand.Rand) {
	t.Helper()
	txn := &pb.TxnRequest{}
	if group := rng.IntN(30); rng.IntN(5) == 0 {
		txn.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &pb.DeleteRangeRequest{Key: numbered(10 * group), RangeEnd: numbered(10*group + 30)},
		}}}
	} else {
		for n := 10 * group; n < 300 && len(txn.GetSuccess()) < 1+group%4; n += 1 + rng.IntN(60) {
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: numbered(n)}}})
		}
	}
	_, effects, err := s.Txn(txn, b.env())
	require.NoError(t, err)
	b.apply(effects)
}

func TestPagesOfSummariesEqualTheStoredChanges(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	s, b := New(), newBucket()
	for range 600 {
		writeRandomly(t, s, b, rng)
	}
	require.NoError(t, s.Compact(100))
	view := s.View()
	for range 100 { // the view shares the histories of keys with these writes
		writeRandomly(t, s, b, rng)
	}
	for _, prefix := range []string{"key", "key01", "key012", "other"} {
		for _, limit := range []int{1, 7, 1000} {
			from, end := rng.Int64N(200), []byte(prefix+"\xff")
			var got []Summary
			for to, more := int64(math.MaxInt64), true; more; {
				var page []Summary
				if page, more = view.Summaries([]byte(prefix), end, from, to, limit, nil); more {
					require.Len(t, page, limit)
					to = page[limit-1].Revision - 1
				}
				got = append(got, page...)
			}
			require.Equal(t, summarize(b, prefix, max(from, 101), view.Revision()), got, "%s in pages of %d", prefix, limit)
		}
	}
}

// BenchmarkSummaries lists the last 20 changes in a store with a million revisions, each of its own key.
func BenchmarkSummaries(b *testing.B) {
	const keys = 1_000_000
	for _, order := range []string{"ascending", "random"} {
		s, numbers := New(), below(keys, 1)
		if order == "random" {
			numbers = rand.Perm(keys)
		}
		for _, n := range numbers {
			_, _, err := s.Put(&pb.PutRequest{Key: fmt.Appendf(nil, "/registry/%07d", n)}, Env{})
			require.NoError(b, err)
		}
		view := s.View()
		b.Run(order, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				page, _ := view.Summaries([]byte("/"), []byte("0"), 0, math.MaxInt64, 20, nil)
				require.Len(b, page, 20)
			}
		})
	}
}
