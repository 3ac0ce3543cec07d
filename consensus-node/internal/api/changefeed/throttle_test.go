package changefeed

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// found is so many revisions with an event of 100 bytes each.
func found(n int) []*feedv1.Revision {
	return slices.Repeat([]*feedv1.Revision{{Events: []*feedv1.Event{{Kv: make([]byte, 100)}}}}, n)
}

func TestHistoryReadsShareOnePause(t *testing.T) {
	const readers, reading = 10, time.Millisecond
	const read = readers * reading
	for name, test := range map[string]struct {
		come, covered int64 // revisions, with each reading
		events, cpus  int
		want          time.Duration
	}{
		"while many entries come":                {10, 1000, 1000, 1, read + (readers-1)*pauseMax},
		"with more CPUs":                         {10, 1000, 1000, 5, read + (readers-1)*pauseMax/5},
		"where it took long to find little":      {10, 1000, 1, 1, read + (readers-1)*(pauseFactorMin*reading+pausePerEvent+100*pausePerByte)},
		"while writes keep pace with one reader": {1000, 1000, 1000, 1, read},
		"while few come":                         {1, 1000, 1000, 1, read + busyWindow/pauseMax*pauseMax},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				head := int64(1)
				p := newThrottle(func() int64 { return head }, test.cpus)
				p.seen = head
				began := time.Now()
				var all sync.WaitGroup
				for range readers {
					h := &history{head: 1}
					all.Go(func() {
						require.NoError(t, p.do(t.Context(), h, func() (int64, []*feedv1.Revision, error) {
							time.Sleep(reading)
							head += test.come
							return test.covered, found(test.events), nil
						}))
					})
				}
				all.Wait()
				require.Equal(t, test.want, time.Since(began))
			})
		})
	}
}

// A revision that deleted a million keys takes long to read, and the other hubs would take the node for one that hangs.
func TestALongHistoryReadDelaysOthersBriefly(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		p := newThrottle(func() int64 { return 1 }, 1)
		var long sync.WaitGroup
		long.Go(func() {
			require.NoError(t, p.do(t.Context(), &history{}, func() (int64, []*feedv1.Revision, error) {
				time.Sleep(time.Minute)
				return 1, nil, nil
			}))
		})
		synctest.Wait()
		began := time.Now()
		require.NoError(t, p.do(t.Context(), &history{}, func() (int64, []*feedv1.Revision, error) { return 1, nil, nil }))
		require.Equal(t, slotTimeout, time.Since(began))
		long.Wait()
	})
}

func TestReadingsThatFoundLittleShareAMessage(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		var sent []string
		g := coalescer{bytesMax: 1000, send: func(from, to int64, revisions []*feedv1.Revision) error {
			sent = append(sent, fmt.Sprintf("%d in (%d,%d]", len(revisions), from, to))
			return nil
		}}
		add := func(revisions int, to int64, want ...string) {
			t.Helper()
			sent = nil
			require.NoError(t, g.add(found(revisions), to))
			require.Equal(t, want, sent)
		}
		add(1, 10, "1 in (0,10]")
		add(4, 20)
		add(4, 30)
		add(4, 40, "8 in (10,30]")
		add(20, 60, "4 in (30,40]", "20 in (40,60]")
		add(0, 70)
		time.Sleep(coalesceDelay)
		add(0, 80, "0 in (60,80]")
		add(1, 90)
		require.NoError(t, g.flush())
		require.NoError(t, g.flush())
		require.Equal(t, []string{"1 in (80,90]"}, sent)
	})
}
