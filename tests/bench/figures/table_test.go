package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func write(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o644))
	return path
}

func TestRewrite(t *testing.T) {
	measured := results{}
	require.NoError(t, measured.read(write(t, `{"row":"put","system":"etcd","ops_per_s":10000,"p99_ms":4}
{"row":"put","system":"standalone","ops_per_s":90000,"p99_ms":5}
{"row":"put","system":"standalone","ops_per_s":17049,"p99_ms":5}
{"row":"put","system":"standalone","ops_per_s":1,"p99_ms":5}
{"row":"put","system":"split","ops_per_s":900,"p99_ms":2,"call_ms":{"get":3}}
`)))
	require.Equal(t, []float64{3}, measured[series{"put", split, "call_ms.get"}])
	page := write(t, "Before\n<!-- make figures: t -->\nold\n<!-- end -->\nAfter\n")
	with := func(lines ...line) map[string]table {
		return map[string]table{"t": {head: "Measure | A | B | C | D", lines: lines}}
	}
	require.NoError(t, rewrite(page, with(versus("Rate", "put", rate, ""), versus("p99", "put", p99, " ms")), measured))

	// Neither failure may change the page.
	err := rewrite(page, with(versus("Rate", "put", rate, "", compose)), measured)
	require.EqualError(t, err, "row put-shipped has no ops_per_s for compose")
	require.EqualError(t, rewrite(page, nil, measured), `unknown table "t"`)

	unmeasured := table{lines: []line{versus("Rate", "get", rate, "")}, kept: true}
	require.True(t, unmeasured.needs(part{rows: "put|get"}))
	require.False(t, unmeasured.needs(part{rows: "put|ge"}))
	require.NoError(t, rewrite(page, map[string]table{"t": unmeasured}, measured))

	got, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Equal(t, `Before
<!-- make figures: t -->
| Measure | A | B | C | D |
| --- | --- | --- | --- | --- |
| Rate | 10,000 | 17,000 (1.70x) | 900 (**0.09x**) | |
| p99 | 4.0 ms | 5.0 ms (**1.25x**) | 2.0 ms (0.50x) | |
<!-- end -->
After
`, string(got))
}

func TestEachRatioComesFromOnePart(t *testing.T) {
	partsOf := func(s series) (names []string) {
		for _, p := range parts() {
			if regexp.MustCompile("^(?:" + p.rows + ")$").MatchString(s.row) {
				names = append(names, p.name)
			}
		}
		return names
	}
	all := tables()
	all["chart"] = table{lines: linesOf(comparison())}
	for _, table := range all {
		for _, l := range table.lines {
			for _, c := range l.cells {
				require.Len(t, partsOf(c.value), 1, l.label)
				if c.base != (series{}) {
					require.Equal(t, partsOf(c.value), partsOf(c.base), l.label)
				}
			}
		}
	}
}
