package deps

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// rule bans imports. Each path and directory includes those below it, and directories are relative to the root.
type rule struct {
	// imports are the banned paths, and except those among them that stay allowed.
	imports, except []string
	// The rule applies to the directories in, or else everywhere, but not to those in allowed.
	in, allowed []string
	// testsMay exempts the test files.
	testsMay bool
	because  string
}

func (r rule) bans(file, imported string) bool {
	switch {
	case !below(imported, r.imports), below(imported, r.except):
		return false
	case r.testsMay && strings.HasSuffix(file, "_test.go"):
		return false
	}
	return (len(r.in) == 0 || below(file, r.in)) && !below(file, r.allowed)
}

// below reports whether path equals one of the prefixes or lies below it.
func below(path string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(path+"/", prefix+"/") })
}

// violations returns a line for each import in the modules that a rule bans. It includes files for other platforms, and
// skips testdata and nested modules. It fails if a rule has no reason or names a directory that does not exist.
func violations(root string, modules []string, rules []rule) (found []string, _ error) {
	tree := os.DirFS(root)
	for _, r := range rules {
		if len(r.imports) == 0 || r.because == "" {
			return nil, fmt.Errorf("the rule %+v needs imports and a reason", r)
		}
		for _, dir := range slices.Concat(r.in, r.allowed) {
			if _, err := fs.ReadDir(tree, dir); err != nil {
				return nil, fmt.Errorf("the rule for %v: %w", r.imports, err)
			}
		}
	}
	visit := func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			_, noModule := fs.Stat(tree, path+"/go.mod")
			if entry.Name() == "testdata" || noModule == nil && !slices.Contains(modules, path) {
				return fs.SkipDir
			}
		}
		if filepath.Ext(path) != ".go" {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, path), nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range file.Imports {
			imported := strings.Trim(spec.Path.Value, `"`)
			for _, r := range rules {
				if r.bans(path, imported) {
					found = append(found, fmt.Sprintf("%s imports %s: %s", path, imported, r.because))
				}
			}
		}
		return nil
	}
	for _, module := range modules {
		if err := fs.WalkDir(tree, module, visit); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func TestViolationsAreFound(t *testing.T) {
	root := t.TempDir()
	for file, imported := range map[string]string{
		"m/a/a.go": "x.org/bus", "m/a/a_test.go": "x.org/bus/deep", "m/b/b.go": "x.org/bus", "m/bb/bb.go": "x.org/business",
		"m/c/c_windows.go": "x.org/bus", "m/testdata/t.go": "x.org/bus", "m/nested/n.go": "x.org/bus", "m/nested/go.mod": "",
	} {
		name := filepath.Join(root, file)
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o700))
		require.NoError(t, os.WriteFile(name, fmt.Appendf(nil, "package x\nimport _ %q\n", imported), 0o600))
	}
	check := func(r rule, want ...string) {
		t.Helper()
		r.because = "why"
		found, err := violations(root, []string{"m"}, []rule{r})
		require.NoError(t, err)
		var files []string
		for _, line := range found {
			files = append(files, strings.Fields(line)[0])
		}
		require.Equal(t, want, files)
	}
	bus := []string{"x.org/bus"}
	check(rule{imports: bus}, "m/a/a.go", "m/a/a_test.go", "m/b/b.go", "m/c/c_windows.go")
	check(rule{imports: bus, allowed: []string{"m/b"}, testsMay: true}, "m/a/a.go", "m/c/c_windows.go")
	check(rule{imports: []string{"x.org"}, except: bus}, "m/bb/bb.go")
	check(rule{imports: bus, in: []string{"m/b"}}, "m/b/b.go")

	for _, invalid := range []rule{
		{imports: bus},
		{because: "why"},
		{imports: bus, because: "why", allowed: []string{"m/misspelled"}},
		{imports: bus, because: "why", in: []string{"m/a/a.go"}},
	} {
		_, err := violations(root, []string{"m"}, []rule{invalid})
		require.Error(t, err, "%+v", invalid)
	}
}
