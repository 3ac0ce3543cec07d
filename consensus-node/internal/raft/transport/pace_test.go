package transport

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRateFollowsLatency(t *testing.T) {
	const usual, link = 20 * time.Millisecond, 1 << 30
	for name, test := range map[string]struct {
		writes      int
		harmless    float64 // the highest rate that does not slow writes down
		least, most float64
	}{
		"idle":        {0, 0, link, 4 * link},
		"unaffected":  {50, 8 * link, link, 4 * link},
		"sensitive":   {50, 200 << 20, 130 << 20, 230 << 20},
		"always slow": {50, 0, rateLeast, rateLeast},
	} {
		t.Run(name, func(t *testing.T) {
			var p pacer
			for range 100 {
				p.observe(usual)
			}
			now := time.Unix(1000, 0)
			defer p.begin(now)()
			rate := p.next(0, now)
			for range 100 {
				p.next(int(min(rate, link)*paceInterval.Seconds()), now)
				for range test.writes {
					p.observe(map[bool]time.Duration{false: usual, true: 3 * usual}[rate > test.harmless])
				}
				now = now.Add(paceInterval)
				rate = p.next(0, now)
			}
			require.GreaterOrEqual(t, rate, test.least)
			require.LessOrEqual(t, rate, test.most)
		})
	}
}
