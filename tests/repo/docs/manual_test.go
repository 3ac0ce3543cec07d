package docs

import (
	"path/filepath"
	"regexp"
	"slices"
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
	for name := range manualPages(t, "README.md") {
		assert.Contains(t, index, "]("+name, "add %s to docs/README.md", name)
	}
}

// manualPages returns the text of each page in docs/ by its file name, without the named pages.
func manualPages(t *testing.T, except ...string) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(root(t), "docs", "*.md"))
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	pages := map[string]string{}
	for _, path := range paths {
		if name := filepath.Base(path); !slices.Contains(except, name) {
			pages[name] = read(t, path)
		}
	}
	return pages
}

var (
	designNote = regexp.MustCompile(`\S*(?:DESIGN\.md|doc\.go)`)
	// number matches a number or an address, with the unit that follows it.
	number       = regexp.MustCompile(`\d+(?:\.\d+)+(?:[x%]|\s(?:s|ms|µs|[KMG]i?B|CPUs)\b)?`)
	minorVersion = regexp.MustCompile(`^0\.\d+$`)
	olderRelease = regexp.MustCompile(`(?i)\b(?:earlier|older)\s+releases?\b`)
)

// versionRemarks returns the words in a page's prose that refer to a particular or older release of Holdfast.
func versionRemarks(text string) []string {
	prose := codeSpan.ReplaceAllString(parse(text).prose, "")
	remarks := olderRelease.FindAllString(prose, -1)
	for _, found := range number.FindAllString(prose, -1) {
		if minorVersion.MatchString(found) {
			remarks = append(remarks, found)
		}
	}
	return remarks
}

func TestManualDescribesOneVersion(t *testing.T) {
	// performance.md names the version of each measurement, and flags.md is the programs' help.
	for name, text := range manualPages(t, "performance.md", "flags.md") {
		assert.Empty(t, versionRemarks(text), "move these remarks from docs/%s to the changelog's upgrade notes", name)
	}
}

func TestVersionRemarksAreFound(t *testing.T) {
	require.Equal(t, []string{"older\nrelease", "0.4", "0.6", "0.10"}, versionRemarks(
		"Upgrade to 0.4 soon. An older\nrelease, up to 0.6. Before 0.10, it fails.\n"+
			"After 0.4 s, 0.5x or 0.1%, etcd 3.4 at 127.0.0.1 and python-etcd3 0.12.0 use `ratio=0.1`.\n"))
}

func TestManualNeedsNoDesignNotes(t *testing.T) {
	for name, text := range manualPages(t) {
		assert.Empty(t, designNote.FindAllString(text, -1), "state the needed facts in docs/%s", name)
	}
}

// cloneCommand returns the command that fetches the repository, whose URL follows from the modules' paths.
func cloneCommand(t *testing.T) string {
	t.Helper()
	goMod := read(t, root(t), "deploy", "go.mod")
	module := regexp.MustCompile(`(?m)^module (\S+/(\w+))/deploy$`).FindStringSubmatch(goMod)
	require.NotNil(t, module)
	return "git clone https://" + module[1] + " && cd " + module[2]
}

func TestInstallationStartsWithAClone(t *testing.T) {
	for _, name := range []string{"README.md", "docs/deployment.md"} {
		first, _, _ := strings.Cut(parse(read(t, root(t), name)).blocks[0].text, "\n")
		assert.Equal(t, cloneCommand(t), first, name)
	}
}
