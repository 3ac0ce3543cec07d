package framework

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Makefile returns the text of the repository's Makefile, with that of the files that it includes in place of the
// include line.
func Makefile(tb testing.TB) string {
	tb.Helper()
	root, err := Root()
	require.NoError(tb, err)
	included, err := filepath.Glob(filepath.Join(root, "tools/make/*.mk"))
	require.NoError(tb, err)
	var all strings.Builder
	for _, name := range append([]string{filepath.Join(root, "Makefile")}, included...) {
		text, err := os.ReadFile(name)
		require.NoError(tb, err)
		rules, _, _ := strings.Cut(string(text), "\ninclude ")
		all.WriteString(rules)
	}
	return all.String()
}
