// Package docs checks the Markdown files: their links, the make targets that they name, and the
// commands of the README and the getting-started page.
package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "cluster", "etcdctl")...))
}

func root(t *testing.T) string {
	t.Helper()
	dir, err := framework.Root()
	require.NoError(t, err)
	return dir
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(text)
}

// markdownFiles returns the paths of the repository's Markdown files.
func markdownFiles(t *testing.T) (paths []string) {
	t.Helper()
	top := root(t)
	require.NoError(t, filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (path == filepath.Join(top, "bin") || path == filepath.Join(top, "dist") || entry.Name() == ".git"):
			return filepath.SkipDir
		case strings.HasSuffix(path, ".md"):
			paths = append(paths, path)
		}
		return nil
	}))
	require.NotEmpty(t, paths)
	return paths
}

// block is a fenced code block.
type block struct {
	section  string // the last heading before it
	language string
	text     string
}

// page is a parsed Markdown file.
type page struct {
	prose    string // everything outside the blocks
	headings []string
	blocks   []block
}

func parse(text string) (p page) {
	var prose strings.Builder
	var open *block
	section := ""
	for line := range strings.Lines(text) {
		language, fence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case fence && open == nil:
			open = &block{section: section, language: language}
		case fence:
			p.blocks, open = append(p.blocks, *open), nil
		case open != nil:
			open.text += line
		default:
			prose.WriteString(line)
			if title := strings.TrimLeft(line, "#"); title != line && strings.HasPrefix(title, " ") {
				section = strings.TrimSpace(title)
				p.headings = append(p.headings, section)
			}
		}
	}
	p.prose = prose.String()
	return p
}
