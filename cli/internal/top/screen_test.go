package top

import (
	"slices"
	"strings"
	"testing"

	"github.com/mattn/go-runewidth"
	"github.com/stretchr/testify/require"
)

func TestFit(t *testing.T) {
	t.Parallel()
	trace, key := strings.Repeat("f", 32), "/registry/"+strings.Repeat("界", 40)
	r := &report{
		Incomplete: "proxy2 did not report", Clients: make([]clientRow, 5), Prefixes: make([]prefixRow, 5), Storage: make([]storageRow, 5),
		Slowest: slices.Repeat([]slowRow{{Method: "DeleteRange", Code: "DeadlineExceeded", TraceID: trace, Key: key}}, 5),
	}
	lines := r.fit(5, 80, 23)
	require.LessOrEqual(t, len(lines), 23)
	for _, line := range lines {
		require.LessOrEqual(t, runewidth.StringWidth(line), 80, line)
	}
	require.Contains(t, lines[len(lines)-1], "(total)")
	require.Equal(t, 2, strings.Count(strings.Join(lines, ""), "/registry/"))
	require.Equal(t, 5, strings.Count(strings.Join(r.fit(5, 200, 50), ""), trace+"  "+key))
	require.Empty(t, r.fit(5, 1, 0))
}
