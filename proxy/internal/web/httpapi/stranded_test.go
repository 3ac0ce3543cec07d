package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Each character is one check, and they are half a second apart. The proxy is healthy (.), reaches no leader (c), or
// fails otherwise (f). At an x, its connections are closed.
func TestWhenABalancerShouldCloseTheConnections(t *testing.T) {
	for name, c := range map[string]struct{ proxy, healthy, closed string }{
		"cut off":           {".ccccc.", "2211111", "....xx."},
		"election":          {".ccc.cc", "2200222", "......."},
		"no leader at all":  {".cccccccccccccc", "222000000000000", "..............."},
		"a new proxy":       {"cccccccccccc", "000000111100", "............"},
		"slower to recover": {"ccccccccccc.", "001111111112", "............"},
		"does not recover":  {"cccccccccccc", "001111111111", "...........x"},
		"no hub":            {"ffffffffffff", "211111111111", "..........xx"},
	} {
		var s stranding
		var closed strings.Builder
		now := time.Now()
		for i, state := range c.proxy {
			now = now.Add(500 * time.Millisecond)
			found := finding{failing: state != '.', cutOff: state == 'c', healthy: uint64(c.healthy[i] - '0')}
			closed.WriteString(map[bool]string{false: ".", true: "x"}[s.observe(now, found, timing.Model{})])
		}
		require.Equal(t, c.closed, closed.String(), name)
	}
}
