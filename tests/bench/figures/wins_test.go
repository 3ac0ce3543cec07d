package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(data)
}

func TestWins(t *testing.T) {
	page := write(t, `# Performance
## One client
<!-- make figures: one-split -->
| Call | Near | Far |
| --- | --- | --- |
| Get | **1.69x** | **1.20x** |
| Put | **1.10x** | 0.50x |
| Watch | 1.00x | **65.68x** |
<!-- end -->
<!-- make figures: resume -->
| Measure | etcd | Standalone | Split |
| --- | --- | --- | --- |
| With TLS | 10 ms | 12 ms (**1.20x**) | 9.0 ms (0.90x) |
<!-- end -->
## With 1,000 clients
<!-- make figures: calls -->
| Measure | etcd | Standalone | Compose |
| --- | --- | --- | --- |
| Puts per second | 100 | 189 (1.89x) | 50 (**0.50x**) |
| Gets per second | 100 | 98 (**0.98x**) | 86 (**0.86x**) |
| CPU time | 10 µs | 12 µs (**1.20x**) | 13 µs (**1.30x**) |
<!-- end -->
`)
	all := map[string]table{"resume": {subject: "resuming "}, "calls": {variation: 1.25}}
	readme := write(t, "Before\n<!-- make figures: etcd-wins -->\nold\n<!-- end -->\nAfter\n")
	require.NoError(t, writeWins(readme, page, all))
	require.Equal(t, `Before
<!-- make figures: etcd-wins -->
Standalone members:

- [One client](docs/performance.md#one-client): resuming with TLS 1.2x

The split system, with or without Compose:

- [One client](docs/performance.md#one-client): watch 66x; get 1.7x
- [With 1,000 clients](docs/performance.md#with-1000-clients): puts per second 0.50x; CPU time 1.3x
<!-- end -->
After
`, read(t, readme))

	require.ErrorContains(t, writeWins(write(t, "No list\n"), page, all), "no place")
}

func TestTheReadmeListsEveryWin(t *testing.T) {
	const root = "../../../"
	committed := read(t, root+"README.md")
	generated := write(t, committed)
	require.NoError(t, writeWins(generated, root+performancePage, tables()))
	require.Equal(t, read(t, generated), committed, "run: go run ./tests/bench/figures -only=none")
}
