package harness

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// HTTPURL returns the URL under which the named process serves /metrics and /health.
func HTTPURL(c *framework.Cluster, name string) string {
	if port := c.Ports[name].Metrics; port != 0 {
		return fmt.Sprint("http://127.0.0.1:", port)
	}
	return c.ClientURL(name)
}

// Metric returns the value of one series of the named process, or -1 if the process has no such series.
// series includes the labels, as /metrics prints them.
func Metric(tb testing.TB, c *framework.Cluster, name, series string) float64 {
	tb.Helper()
	_, page := c.Get(tb, HTTPURL(c, name)+"/metrics")
	_, rest, found := strings.Cut(page, "\n"+series+" ")
	if !found {
		return -1
	}
	text, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(text, 64)
	require.NoError(tb, err)
	return value
}

// AwaitMetrics waits until one scrape of the named process has a whole line for each regular expression.
func AwaitMetrics(tb testing.TB, c *framework.Cluster, name string, lines ...string) {
	tb.Helper()
	require.EventuallyWithT(tb, func(ct *assert.CollectT) {
		_, page := c.Get(tb, HTTPURL(c, name)+"/metrics")
		for _, line := range lines {
			require.Regexp(ct, "(?m)^"+line+"$", page)
		}
	}, timeout, poll)
}
