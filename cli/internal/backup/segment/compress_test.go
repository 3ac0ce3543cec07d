package segment

import (
	"bytes"
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// requireValuesSurvive passes the values through a segment and a snapshot, and returns the stored size of each.
func requireValuesSurvive(t *testing.T, values [][]byte) (segmentBytes, snapshotBytes int) {
	record := follow.Record{Kind: follow.KindRevision, Revision: 2}
	for _, value := range values {
		kv := &mvccpb.KeyValue{Key: []byte("key"), Value: value, CreateRevision: 2, ModRevision: 2, Version: 1}
		record.Events = append(record.Events, &mvccpb.Event{Kv: kv})
	}
	s := &Segment{Sequence: 2, StateSequence: 1, AfterRevision: 1, LastRevision: 2, Records: []follow.Record{record}}
	data, err := s.Encode(nil)
	require.NoError(t, err)
	decoded, err := Decode(data, nil)
	require.NoError(t, err)
	for i, value := range values {
		require.True(t, bytes.Equal(value, decoded.Records[0].Events[i].GetKv().GetValue()), "value %d", i)
	}

	database := slices.Concat(values...)
	sum := sha256.Sum256(database)
	var stored, restored bytes.Buffer
	require.NoError(t, EncodeSnapshot(&stored, bytes.NewReader(slices.Concat(database, sum[:])), nil))
	snapshotBytes = stored.Len()
	require.NoError(t, DecodeSnapshot(&restored, &stored, nil))
	require.True(t, bytes.Equal(database, restored.Bytes()))
	return len(data), snapshotBytes
}

func TestRandomRecordsAreBackedUp(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	var all [][]byte
	for range 100 {
		values := testutil.RandomRecordValues(rng)
		requireValuesSurvive(t, values)
		all = append(all, values...)
	}
	requireValuesSurvive(t, all)
}

func FuzzBackedUpRecords(f *testing.F) {
	testutil.FuzzRecordValues(f, func(t *testing.T, values [][]byte) { requireValuesSurvive(t, values) })
}

func TestObjectsAreStoredUncompressedIfTheEncoderFails(t *testing.T) {
	const size = 9 << 20 // several frames of a snapshot
	values := [][]byte{make([]byte, size)}
	segmentBytes, snapshotBytes := requireValuesSurvive(t, values)
	require.Less(t, max(segmentBytes, snapshotBytes), size/100)

	working := compressor
	t.Cleanup(func() { compressor = working })
	compressor = func() *zstd.Encoder { panic("a bug") }
	segmentBytes, snapshotBytes = requireValuesSurvive(t, values)
	require.Greater(t, min(segmentBytes, snapshotBytes), size)
}
