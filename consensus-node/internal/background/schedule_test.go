package background_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/background"
)

// TestTranscripts drives a schedule over a clock that only the transcript moves:
//
//	new mode=periodic|revision retention=TEXT revision=N
//	restart
//	run until=DURATION per-tick=N [leader=false] [fails]
//	    ticks until that time since the start; the newest revision grows by N before each
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var (
			c        *background.CompactionSchedule
			now      time.Duration
			revision int64
			// past has the head at each tick, and compacted the revision of the last compaction.
			past      map[time.Duration]int64
			compacted int64
		)
		reached := func(ago time.Duration) int64 { return max(past[now-ago], 1) }
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "new":
				var mode, text string
				d.ScanArgs(t, "mode", &mode)
				d.ScanArgs(t, "retention", &text)
				d.ScanArgs(t, "revision", &revision)
				retention, err := background.ParseRetention(background.CompactionMode(mode), text)
				require.NoError(t, err)
				now, past, compacted = 0, map[time.Duration]int64{}, 0
				c = &background.CompactionSchedule{Mode: background.CompactionMode(mode), Retention: retention}
				return fmt.Sprintf("a tick every %v\n", c.Interval())
			case "restart":
				c = &background.CompactionSchedule{Mode: c.Mode, Retention: c.Retention}
				return ""
			case "run":
				var text string
				var perTick int64
				leader := true
				d.ScanArgs(t, "until", &text)
				d.ScanArgs(t, "per-tick", &perTick)
				d.MaybeScanArgs(t, "leader", &leader)
				until, err := time.ParseDuration(text)
				require.NoError(t, err)
				var out strings.Builder
				for now < until {
					now += c.Interval()
					revision += perTick
					past[now] = revision
					if !leader {
						continue
					}
					at, ok := c.Tick(now, background.History{Head: revision, Compacted: compacted, Reached: reached})
					if !ok {
						continue
					}
					fmt.Fprintf(&out, "%v revision %d: compact %d\n", now, revision, at)
					if !d.HasArg("fails") {
						compacted = at
						c.Done(now)
					}
				}
				return out.String()
			}
			d.Fatalf(t, "unknown command")
			return ""
		})
	})
}

// The forms that etcd takes, and what it refuses.
func TestParseRetention(t *testing.T) {
	for _, tc := range []struct {
		mode background.CompactionMode
		text string
		want int64
		err  string
	}{
		{background.Periodic, "", 0, ""},
		{background.Periodic, "0", 0, ""},
		{background.Periodic, "2", int64(2 * time.Hour), ""},
		{background.Periodic, "5m", int64(5 * time.Minute), ""},
		{background.Revision, "1000", 1000, ""},
		{background.Revision, "1s", int64(time.Second), ""},
		{background.Periodic, "-1", 0, `"-1" is neither a number nor a duration such as 30m`},
		{background.Periodic, "-5m", 0, `"-5m" is negative`},
		{background.Revision, "many", 0, `"many" is neither a number nor a duration such as 30m`},
		{background.Periodic, "9999999", 0, "retention of 9999999 hours is too large"},
	} {
		got, err := background.ParseRetention(tc.mode, tc.text)
		if tc.err != "" {
			require.EqualError(t, err, tc.err)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, tc.want, got, "%s %s", tc.mode, tc.text)
	}
}
