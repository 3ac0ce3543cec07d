package docs

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The messages of a released program cannot be changed, so the sections that they name must stay.
func TestPrintedLinks(t *testing.T) {
	checked := 0
	for line := range strings.Lines(read(t, "testdata", "printed-links.txt")) {
		target := strings.TrimSpace(line)
		if target == "" || strings.HasPrefix(target, "#") {
			continue
		}
		file, anchor, hasAnchor := strings.Cut(target, "#")
		text := read(t, root(t), file)
		if hasAnchor {
			assert.Contains(t, anchors(parse(text)), anchor, "a program refers to %s", target)
		}
		checked++
	}
	require.Positive(t, checked)
}

// The README links to the index, so this keeps every page within two links of it.
func TestIndexListsEveryPage(t *testing.T) {
	require.Contains(t, read(t, root(t), "README.md"), "](docs/README.md)")
	index := read(t, root(t), "docs", "README.md")
	paths, err := filepath.Glob(filepath.Join(root(t), "docs", "*.md"))
	require.NoError(t, err)
	for _, path := range paths {
		name := filepath.Base(path)
		if name != "README.md" {
			assert.Contains(t, index, "]("+name, "add %s to docs/README.md", name)
		}
	}
}
