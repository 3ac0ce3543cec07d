package docs

import (
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var (
	codeSpan = regexp.MustCompile("`[^`]*`")
	// link matches the target of an inline link or image, of a link definition, and of an HTML tag.
	link        = regexp.MustCompile(`(?m)\]\(([^)\s]+)|^\[[^\]^]+\]: +(\S+)|(?:src|href)="([^"]+)"`)
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
	makeCall    = regexp.MustCompile("(?m)(?:^|`|^\\$ )make ([a-z][a-z0-9/-]*)")
)

// anchors returns the anchors that GitHub derives from the headings.
func anchors(p page) map[string]bool {
	all := map[string]bool{}
	for _, heading := range p.headings {
		base := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
		anchor := base
		for n := 1; all[anchor]; n++ {
			anchor = base + "-" + strconv.Itoa(n)
		}
		all[anchor] = true
	}
	return all
}

// brokenLinks returns the relative links of a Markdown file whose file or anchor does not exist.
func brokenLinks(t *testing.T, path string) (broken []string) {
	t.Helper()
	for _, match := range link.FindAllStringSubmatch(codeSpan.ReplaceAllString(parse(read(t, path)).prose, ""), -1) {
		text := strings.Join(match[1:], "")
		target, err := url.Parse(text)
		require.NoError(t, err, path)
		if target.IsAbs() {
			continue
		}
		file := path
		if target.Path != "" {
			file = filepath.Join(filepath.Dir(path), target.Path)
		}
		_, err = os.Stat(file)
		if err != nil || target.Fragment != "" && filepath.Ext(file) == ".md" && !anchors(parse(read(t, file)))[target.Fragment] {
			broken = append(broken, text)
		}
	}
	return broken
}

func TestLinks(t *testing.T) {
	for _, path := range markdownFiles(t) {
		assert.Empty(t, brokenLinks(t, path), "broken links in %s", path)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.md")
	require.NoError(t, os.WriteFile(path, []byte("# etcd's `flags`\n## Two\n## Two\n```\n# Code\n[x](code.md)\n```\n"+
		"[x](#etcds-flags) [x](a.md#two-1) [x](https://example.com) `[x](span.md)`\n"+
		"[x](#code) [x](a.md#three) ![x](b.svg)\n\n[x]: c.md\n"), 0o600))
	require.Equal(t, []string{"#code", "a.md#three", "b.svg", "c.md"}, brokenLinks(t, path))
}

// Every make target and Compose file that a page names exists, including those that no test runs.
func TestNamedTargetsExist(t *testing.T) {
	makefile := framework.Makefile(t)
	for _, path := range markdownFiles(t) {
		p := parse(read(t, path))
		code := strings.Join(codeSpan.FindAllString(p.prose, -1), "\n")
		for _, b := range p.blocks {
			code += "\n" + b.text
		}
		for _, match := range makeCall.FindAllStringSubmatch(code, -1) {
			tool := "$(call tool," + strings.TrimPrefix(match[1], "bin/") + ","
			assert.True(t, strings.Contains(makefile, "\n"+match[1]+":") || strings.Contains(makefile, tool),
				"%s names the unknown target %s", path, match[1])
		}
		if strings.Contains(code, "docker compose") || strings.Contains(code, "docker-compose ") {
			assert.FileExists(t, filepath.Join(root(t), "docker-compose.yml"))
		}
	}
}

func TestTheReadmeListsEverySuite(t *testing.T) {
	page := read(t, root(t), "tests/README.md")
	suites, err := fs.Glob(os.DirFS(root(t)), "tests/*/*")
	require.NoError(t, err)
	require.NotEmpty(t, suites)
	for _, suite := range suites {
		if group := filepath.Dir(suite); group == "tests/internal" || group == "tests/bench" {
			suite = group
		}
		listed := strings.Contains(page, "`"+suite+"`")
		assert.True(t, listed, "tests/README.md lacks %s", suite)
	}
}
