// Package deptest enforces import rules in tests. A Rule bans an import and gives a reason, and
// Check fails with that reason if the import is added. Each module calls Check with its own rules:
//
//	func TestImports(t *testing.T) {
//		deptest.Check(t, ".", deptest.Rule{
//			Import: "github.com/nats-io/nats.go", Allowed: []string{"bus"},
//			Because: "the bus hides which message system is behind it",
//		})
//	}
//
// It parses the imports of every Go file in the module, including tests and files for other
// platforms, and builds nothing. It skips nested modules, directories named testdata or vendor, and
// directories whose names begin with a dot or an underscore.
package deptest

import (
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Rule bans an import. Directories are slash-separated, relative to the module root, and include
// their subdirectories; "." is the whole module.
type Rule struct {
	// Import is the banned import path. Paths below it are banned too.
	Import string
	// Except lists paths at or below Import that are exempt from the rule.
	Except []string
	// In lists the directories to which the rule applies. If empty, it applies everywhere.
	In []string
	// Allowed lists the directories that are exempt from the rule.
	Allowed []string
	// TestsMay exempts all _test.go files from the rule.
	TestsMay bool
	// Because is the reason for the rule, shown with each violation.
	Because string
}

// Check fails the test for each import in the module at root that violates a rule. It also fails if
// a rule is invalid: it has no import or reason, or names a directory that does not exist.
func Check(tb testing.TB, root string, rules ...Rule) {
	tb.Helper()
	broken, err := Broken(root, rules...)
	if err != nil {
		tb.Fatal(err)
	}
	for _, line := range broken {
		tb.Error(line)
	}
}

// Broken returns the violations that Check reports, one line each, in file order. It returns an
// error if a rule is invalid or a file cannot be parsed.
func Broken(root string, rules ...Rule) ([]string, error) {
	for _, rule := range rules {
		if err := rule.check(root); err != nil {
			return nil, err
		}
	}
	var broken []string
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != root && skipped(path):
			return filepath.SkipDir
		case entry.IsDir() || filepath.Ext(path) != ".go":
			return nil
		}
		lines, err := inFile(root, path, rules)
		broken = append(broken, lines...)
		return err
	})
	return broken, err
}

// skipped reports whether dir is outside the module's own packages.
func skipped(dir string) bool {
	name := filepath.Base(dir)
	if name == "testdata" || name == "vendor" || strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") {
		return true
	}
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

func inFile(root, path string, rules []Rule) ([]string, error) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
	if err != nil {
		return nil, fmt.Errorf("deptest: %w", err)
	}
	rel, err := filepath.Rel(root, path)
	if err != nil {
		return nil, fmt.Errorf("deptest: %w", err)
	}
	rel = filepath.ToSlash(rel)
	var broken []string
	for _, spec := range file.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return nil, fmt.Errorf("deptest: %s: %w", path, err)
		}
		for _, rule := range rules {
			if rule.bans(rel, imported) {
				broken = append(broken, fmt.Sprintf("%s imports %s: %s", rel, imported, rule.Because))
			}
		}
	}
	return broken, nil
}

// bans reports whether the rule forbids file to import the path.
func (r Rule) bans(file, imported string) bool {
	switch {
	case !below(imported, r.Import):
		return false
	case slices.ContainsFunc(r.Except, func(path string) bool { return below(imported, path) }):
		return false
	case r.TestsMay && strings.HasSuffix(file, "_test.go"):
		return false
	case len(r.In) > 0 && !slices.ContainsFunc(r.In, func(dir string) bool { return below(file, dir) }):
		return false
	}
	return !slices.ContainsFunc(r.Allowed, func(dir string) bool { return below(file, dir) })
}

// below reports whether path equals prefix or lies below it.
func below(path, prefix string) bool {
	return prefix == "." || path == prefix || strings.HasPrefix(path, prefix+"/")
}

// check returns an error for a rule that is incomplete or names a missing directory, such as a
// misspelled one.
func (r Rule) check(root string) error {
	if r.Import == "" || r.Because == "" {
		return errors.New("deptest: a rule needs an import and a reason")
	}
	for _, dir := range slices.Concat(r.In, r.Allowed) {
		if info, err := os.Stat(filepath.Join(root, filepath.FromSlash(dir))); err != nil || !info.IsDir() {
			return fmt.Errorf("deptest: the rule for %s names the directory %s, which does not exist", r.Import, dir)
		}
	}
	return nil
}
