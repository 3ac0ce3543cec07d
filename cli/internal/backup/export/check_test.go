package export

import (
	"context"
	"io"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// pagedBucket lists sorted names in pages, each of which is a request that takes some time.
type pagedBucket struct {
	bucket.Bucket
	names               []string
	pageNames, requests int
	delay               time.Duration
}

func (b *pagedBucket) Open(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader("")), nil
}

func (b *pagedBucket) List(ctx context.Context, dir, after string) iter.Seq2[bucket.Object, error] {
	return func(yield func(bucket.Object, error) bool) {
		first, found := slices.BinarySearch(b.names, after)
		if found {
			first++
		}
		for i, name := range b.names[first:] {
			var err error
			if i%b.pageNames == 0 {
				b.requests++
				err = clock.Pause(ctx, b.delay)
			}
			if !strings.HasPrefix(name, dir) || !yield(bucket.Object{Name: name}, err) || err != nil {
				return
			}
		}
	}
}

func newChecker(b *pagedBucket, segments uint64) *checker {
	snapshot := archive.Snapshot{Sequence: 1, Timeline: 1, Time: time.Unix(1, 0)}
	for sequence := range segments {
		b.names = append(b.names, archive.SegmentName(sequence+1))
	}
	b.names = append(b.names, snapshot.Name())
	e := &Exporter{
		Archive: &archive.Archive{Bucket: b}, Logger: slog.New(slog.DiscardHandler),
		Metrics: NewMetrics(prometheus.NewRegistry()),
	}
	end := position{header: segment.Header{Sequence: segments, Timeline: 1}, snapshot: snapshot}
	return &checker{session: newSession(e, end)}
}

func (c *checker) foundLoss() bool {
	_, newest, _ := c.log.end()
	return newest.Timeline == 0
}

func TestEachCheckCostsTwoRequestsAndALossIsFoundInOneRound(t *testing.T) {
	const segments, round = 9500, 10
	for _, lost := range []uint64{1, 1000, 1001, 3000, segments} {
		b := &pagedBucket{pageNames: 1000}
		c := newChecker(b, segments)
		for range round + 3 {
			c.run(t.Context())
		}
		require.False(t, c.foundLoss())
		require.Equal(t, 2*(round+3), b.requests)

		b.names = slices.Delete(b.names, int(lost-1), int(lost))
		for range round {
			c.run(t.Context())
		}
		require.True(t, c.foundLoss(), "segment %d", lost)
	}
}

func TestACheckThatCannotFinishIsUnhealthyAndMakesProgress(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b := &pagedBucket{pageNames: 10, delay: 1500 * time.Millisecond}
		c := newChecker(b, 500)
		for range failedChecksMax {
			require.NoError(t, c.Metrics.Problem())
			c.run(t.Context())
		}
		require.ErrorContains(t, c.Metrics.Problem(), "did not list them within 8s")

		b.names = slices.Delete(b.names, 200, 201)
		for range failedChecksMax {
			c.run(t.Context())
		}
		require.True(t, c.foundLoss())
		require.NoError(t, c.Metrics.Problem(), "the check has finished, and the lag now shows the loss")
	})
}
