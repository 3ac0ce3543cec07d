package mvcc

import (
	"errors"
	"runtime"
	"testing"
	"unsafe"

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
