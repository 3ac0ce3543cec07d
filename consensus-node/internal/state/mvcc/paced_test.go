package mvcc

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// store puts the numbered keys, each in its own revision, with values of the given size.
func store(t *testing.T, s *State, b *bucket, bytes int, numbers ...int) {
	t.Helper()
	for _, n := range numbers {
		_, effects, err := s.Put(&pb.PutRequest{Key: numbered(n), Value: make([]byte, bytes)}, b.env())
		require.NoError(t, err)
		b.apply(effects)
	}
}

func numbered(n int) []byte { return fmt.Appendf(nil, "key%04d", n) }

func below(limit, step int) (numbers []int) {
	for n := 0; n < limit; n += step {
		numbers = append(numbers, n)
	}
	return numbers
}

func TestResponsesInParts(t *testing.T) {
	s, b := New(), newBucket()
	store(t, s, b, 5000, below(300, 1)...)
	all, header := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, &pb.ResponseHeader{Revision: 1}
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: all}}
	for name, encode := range map[string]func(*Encoder) ([]byte, error){
		"range": func(e *Encoder) ([]byte, error) { return e.Range(s.View(), exactAllocator{}, all, b, header) },
		"txn": func(e *Encoder) ([]byte, error) {
			data, _, err := e.Txn(s.View(), exactAllocator{}, &pb.TxnRequest{Success: []*pb.RequestOp{op, op}}, b, header)
			return data, err
		},
	} {
		whole, err := encode(&Encoder{})
		require.NoError(t, err)
		var parts [][]byte
		_, err = encode(&Encoder{Send: func(part []byte, total int) error {
			require.Len(t, whole, total, name)
			require.LessOrEqual(t, len(part), PartBytes, name)
			parts = append(parts, part)
			return nil
		}})
		require.NoError(t, err)
		require.Equal(t, whole, slices.Concat(parts...), name)

		gone := errors.New("the proxy has gone")
		_, err = encode(&Encoder{Send: func([]byte, int) error { return gone }})
		require.Equal(t, gone, err, name)

		_, err = encode(&Encoder{BytesMax: 100_000})
		var large *TooLargeError
		require.ErrorAs(t, err, &large, name)
		require.InEpsilon(t, 300*5025, large.Bytes, 0.01, "the estimate covers the first range")
	}
}

func TestALargeResponseIsRefusedWithoutAScan(t *testing.T) {
	s, b := New(), newBucket()
	store(t, s, b, 200, below(2*sampledKeysMin, 1)...)
	steps := 0
	view := s.View().Paced(func() error { steps++; return nil })
	all, header := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, &pb.ResponseHeader{}
	_, err := (&Encoder{BytesMax: 100_000}).Range(view, exactAllocator{}, all, b, header)
	var large *TooLargeError
	require.ErrorAs(t, err, &large)
	require.Zero(t, steps)
	whole, err := (&Encoder{BytesMax: 500_000}).Range(view, exactAllocator{}, all, b, header)
	require.NoError(t, err)
	require.InEpsilon(t, len(whole), large.Bytes, 0.02)

	steps = 0
	sorted := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, SortTarget: pb.RangeRequest_VALUE}
	_, err = (&Encoder{BytesMax: 100_000}).Range(view, exactAllocator{}, sorted, b, header)
	require.ErrorAs(t, err, &large)
	require.Zero(t, steps)

	all.Revision = 40 // keys that did not exist yet add nothing to the estimate
	_, err = (&Encoder{BytesMax: 100_000}).Range(view, exactAllocator{}, all, b, header)
	require.NoError(t, err)
}

func TestCollects(t *testing.T) {
	s, b := New(), newBucket()
	store(t, s, b, 1, below(1000, 1)...)
	for want, request := range map[int64]*pb.RangeRequest{
		1:   {Key: numbered(5)},
		0:   {Key: numbered(9), RangeEnd: numbered(5)},
		990: {Key: numbered(10), RangeEnd: []byte{0}},
		11:  {Key: numbered(0), RangeEnd: numbered(500), Limit: 10},
		500: {Key: numbered(0), RangeEnd: numbered(500), Limit: 10, SortOrder: pb.RangeRequest_DESCEND},
	} {
		require.Equal(t, want, s.View().Collects(request), request)
	}
}

func TestAPacedScanStepsAndStops(t *testing.T) {
	s, b := New(), newBucket()
	store(t, s, b, 1, below(10*stepEntries, 1)...)
	steps := 0
	view := s.View().Paced(func() error {
		if steps++; steps == 3 {
			return errors.New("the client has gone")
		}
		return nil
	})
	response, err := view.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true}, b)
	require.NoError(t, err)
	require.EqualValues(t, 3*stepEntries-1, response.GetCount())
}

func TestSmallCompactStepsLimitGapsButNotRuns(t *testing.T) {
	for step, want := range map[int][]int{1: {100}, 2: {21, 21, 8}} {
		s, b := New(), newBucket()
		store(t, s, b, 1, below(100, 1)...)
		store(t, s, b, 1, below(100, step)...)
		require.NoError(t, s.Compact(s.View().Revision()))
		var sizes []int
		for s.Compacting() {
			drop, _ := s.CompactStep(1000, 20)
			sizes = append(sizes, len(drop))
		}
		require.Equal(t, want, sizes)
	}
}
