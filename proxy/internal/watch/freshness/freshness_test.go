package freshness

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
)

// TestVerdict runs testdata/verdict. Each input line has a duration and what is confirmed at every check during
// it, or "paused" if no check runs. With "missed", the hubs lack a known revision. The output lists the
// changes of the condition.
func TestVerdict(t *testing.T) {
	datadriven.RunTest(t, "testdata/verdict", func(t *testing.T, d *datadriven.TestData) string {
		began := time.Unix(1000, 0)
		now, e := began, evidence{routed: began, quorum: began, hub: began}
		v := verdict{checked: began, quorum: began}
		var out strings.Builder
		for line := range strings.Lines(d.Input) {
			duration, err := time.ParseDuration(strings.Fields(line)[0])
			require.NoError(t, err)
			for range duration / checkInterval {
				if now = now.Add(checkInterval); strings.Contains(line, "paused") {
					continue
				}
				for name, at := range map[string]*time.Time{"routed": &e.routed, "quorum": &e.quorum, "hub": &e.hub} {
					if strings.Contains(line, name) {
						*at = now
					}
				}
				e.leaderless = strings.Contains(line, "leaderless")
				e.missed += checkInterval
				if !strings.Contains(line, "missed") {
					e.missed = 0
				}
				before := v.condition
				if v.update(now, e); v.condition != before {
					fmt.Fprintf(&out, "%v: %v\n", now.Sub(began), v.condition)
				}
			}
		}
		return out.String()
	})
}
