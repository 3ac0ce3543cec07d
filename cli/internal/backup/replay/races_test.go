package replay

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// racingBucket calls race before the first read of an object with the prefix.
type racingBucket struct {
	bucket.Bucket
	prefix string
	race   func()
	once   sync.Once
}

func (b *racingBucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasPrefix(name, b.prefix) {
		b.once.Do(b.race)
	}
	return b.Bucket.Open(ctx, name)
}

// newRacing returns a replayer for three segments of an empty cluster, each with a snapshot.
func newRacing(t *testing.T, prefix string, race func(*archive.Archive)) *Replayer {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	file, err := os.Create(path)
	require.NoError(t, err)
	defer file.Close()
	d, err := openDatabase(file)
	require.NoError(t, err)
	require.NoError(t, d.db.Update(func(tx *bbolt.Tx) error { return replaceBucket(tx, schema.Key, nil) }))
	require.NoError(t, d.close())
	database, err := os.ReadFile(path)
	require.NoError(t, err)
	sum := sha256.Sum256(database)
	var snapshot bytes.Buffer
	require.NoError(t, segment.EncodeSnapshot(&snapshot, bytes.NewReader(append(database, sum[:]...)), nil))

	b, err := bucket.Open(t.TempDir(), os.Getenv)
	require.NoError(t, err)
	a := &archive.Archive{Bucket: b}
	header := segment.Header{Timeline: 1, Reason: segment.First, AfterRevision: 1, LastRevision: 1}
	for i := range uint64(3) {
		header.Sequence, header.StateSequence = i+1, i+1
		data, err := (&segment.Segment{Header: header, State: &follow.State{Auth: &follow.Auth{}}}).Encode(nil)
		require.NoError(t, err)
		require.NoError(t, a.Append(t.Context(), header.Sequence, data))
		header.Previous = segment.SumOf(data)
		name := archive.Snapshot{Sequence: header.Sequence, Timeline: 1, Revision: 1, Time: time.Unix(int64(i), 0)}.Name()
		require.NoError(t, b.Create(t.Context(), name, snapshot.Bytes()))
	}
	racing := &racingBucket{Bucket: b, prefix: prefix, race: func() { race(a) }}
	return &Replayer{Archive: &archive.Archive{Bucket: racing}, Logger: slog.New(slog.DiscardHandler)}
}

func TestVerifyIgnoresWhatRetentionRemoves(t *testing.T) {
	for _, prefix := range []string{"snapshots/", "segments/", "snapshots/000000000002"} {
		report, err := newRacing(t, prefix, func(a *archive.Archive) {
			_, err := a.Prune(t.Context(), time.Now())
			assert.NoError(t, err)
		}).Verify(t.Context(), t.TempDir())
		require.NoError(t, err)
		require.Empty(t, report.Problems, prefix)
		require.Len(t, report.Ranges, 1)
	}
}

func TestVerifyReportsALossBesideRetention(t *testing.T) {
	report, err := newRacing(t, "segments/", func(a *archive.Archive) {
		_, err := a.Prune(t.Context(), time.Unix(1, 0))
		assert.NoError(t, err)
		assert.NoError(t, a.Bucket.Delete(t.Context(), archive.SegmentName(2)))
	}).Verify(t.Context(), t.TempDir())
	require.NoError(t, err)
	require.Len(t, report.Problems, 1)
	require.ErrorContains(t, report.Problems[0], archive.SegmentName(2)+" is missing")
}

func TestRestoreKeepsAFileThatAppearsMeanwhile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "restored.db")
	_, err := newRacing(t, "snapshots/", func(*archive.Archive) {
		assert.NoError(t, os.WriteFile(path, []byte("precious"), 0o600))
	}).Restore(t.Context(), Target{}, path)
	require.ErrorContains(t, err, "already exists")
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "precious", string(data))
}
