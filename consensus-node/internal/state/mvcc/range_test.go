package mvcc

import (
	"errors"
	"runtime"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The memory budget charges each collected key once, so it does not cover the garbage of a growing slice.
func TestALargeRangeAllocatesItsHitsOnce(t *testing.T) {
	const keys = 32 * sampledKeysMin
	s, b := New(), newBucket()
	store(t, s, b, 1, below(keys, 1)...)
	view := s.View()
	for want, filter := range map[int]*pb.RangeRequest{
		keys:     {},
		keys - 1: {MinModRevision: 3},
		keys / 2: {MaxCreateRevision: keys/2 + 1},
	} {
		filter.Key, filter.RangeEnd = []byte{0}, []byte{0}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		hits := view.collect(filter, view.Revision())
		runtime.ReadMemStats(&after)
		require.Len(t, hits, want)
		needed := uint64(want) * uint64(unsafe.Sizeof(hit{}))
		require.Less(t, after.TotalAlloc-before.TotalAlloc, needed*3/2, filter)
	}
}

func TestAFilteredRangeCanStopAtAnyStep(t *testing.T) {
	const keys = 2 * sampledKeysMin
	s, b := New(), newBucket()
	store(t, s, b, 1, below(keys, 1)...)
	request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, MinModRevision: 1}
	for allowed := range keys / stepEntries {
		steps := 0
		view := s.View().Paced(func() error {
			if steps++; steps > allowed {
				return errors.New("stopped")
			}
			return nil
		})
		hits := view.collect(request, view.Revision())
		require.Less(t, len(hits), keys)
	}
}

// The index keeps deleted keys until a compaction. They take no memory in a read, and no space in its response.
func TestDeletedKeysAddNothingToEstimates(t *testing.T) {
	const keys, kept = 9000, 2 * sampledKeysMin
	s, b := New(), newBucket()
	store(t, s, b, 1, below(keys, 1)...)
	full := s.View().Revision()
	_, effects, err := s.DeleteRange(&pb.DeleteRangeRequest{Key: numbered(kept), RangeEnd: []byte{0}}, b.env())
	require.NoError(t, err)
	b.apply(effects)
	view := s.View()

	for want, request := range map[int64]*pb.RangeRequest{
		kept: {}, keys: {Revision: full}, 9: {Revision: 10}, 4: {MaxCreateRevision: 5}, 8: {Limit: 7},
	} {
		request.Key, request.RangeEnd = []byte{0}, []byte{0}
		require.Equal(t, want, view.Collects(request), request)
		require.GreaterOrEqual(t, view.CollectsAtMost(request), want, request)
	}
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	require.Equal(t, kept, cap(view.collect(all, view.Revision())))

	// One large value lies among the deleted keys, where a sample of that part of the index finds it.
	store(t, s, b, 20_000, kept+(keys-kept)/(2*sampleValues))
	for name, request := range map[string]*pb.RangeRequest{
		"values":           {Key: numbered(kept)},
		"only keys":        {Key: numbered(kept), KeysOnly: true},
		"the greatest key": {Key: numbered(0), KeysOnly: true, SortOrder: pb.RangeRequest_DESCEND, Limit: 1},
	} {
		request.RangeEnd = []byte{0}
		_, err := (&Encoder{BytesMax: 30_000}).Range(s.View(), exactAllocator{}, request, b, &pb.ResponseHeader{})
		assert.NoError(t, err, name)
	}
}
