package deps

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const durationsFile = "testdata/fixed-durations.txt"

// A wait for another process must be a timing.Wait, so that it follows the cluster's timeouts. The compiler
// does not know what a duration is for, so each fixed one in the programs is listed under the reason why it may be fixed.
func TestFixedDurationsAreJustified(t *testing.T) {
	text, err := os.ReadFile(durationsFile)
	require.NoError(t, err)
	listed := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 0 && fields[0] != "#" {
			for _, name := range fields[1:] {
				listed[fields[0]+" "+name] = true
			}
		}
	}
	var unlisted []string
	for _, name := range programDurations(t) {
		if !listed[name] {
			unlisted = append(unlisted, name)
		}
		delete(listed, name)
	}
	assert.Empty(t, strings.Join(unlisted, "\n"), "if it waits for another process, declare it as a multiple of timing.T; otherwise list it in %s", durationsFile)
	assert.Empty(t, slices.Sorted(maps.Keys(listed)), "delete these from %s", durationsFile)
}

func TestFixedDurationsAreFound(t *testing.T) {
	require.Equal(t, []string{"a", "b", "c", "f", "Client.m", "local"}, fixedDurations(t, "p.go", `package p
const a, n, scaled = 2 * time.Second, 3, timing.T
var b = Backoff{First: time.Millisecond}
const c = rendezvous.RemovalTimeout / 2
func f() { context.WithTimeout(ctx, time.Minute) }
func (*Client) m() { time.After(5 * time.Second); const local = time.Hour }
func units(ms int64) { _ = (time.Duration(ms) * time.Millisecond).Round(time.Second) / time.Minute }`))
}

// programFiles returns the paths of the programs' source files, from the root.
func programFiles(t *testing.T) (paths []string) {
	t.Helper()
	testSupport := []string{"sim", "testutil", "bustest", "testdata"}
	for _, dir := range []string{
		"services", "proxy", "consensus-node", "watch-hub", "lease-service",
		"cli", "deploy/internal",
	} {
		require.NoError(t, fs.WalkDir(os.DirFS(root(t)), dir, func(path string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
			case entry.IsDir() && slices.Contains(testSupport, entry.Name()):
				return fs.SkipDir
			case strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go"):
				paths = append(paths, path)
			}
			return err
		}))
	}
	return paths
}

// programDurations returns the directory and name of each declaration that holds a fixed duration.
func programDurations(t *testing.T) (names []string) {
	t.Helper()
	for _, path := range programFiles(t) {
		for _, name := range fixedDurations(t, filepath.Join(root(t), path), nil) {
			names = append(names, strings.Replace(filepath.Dir(path), "/internal/", "/", 1)+" "+name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// fixedDurations returns the constants, variables and functions of a file that hold a fixed duration. Conversions
// between units do not count.
func fixedDurations(t *testing.T, path string, source any) (names []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	require.NoError(t, err)
	ast.PreorderStack(file, nil, func(node ast.Node, stack []ast.Node) bool {
		if isFixed(node) && !convertsUnits(node, stack[len(stack)-1]) {
			names = append(names, declaration(append(slices.Clone(stack), node)))
		}
		return true
	})
	return names
}

func isFixed(node ast.Node) bool {
	return slices.Contains([]string{
		"time.Microsecond", "time.Millisecond", "time.Second", "time.Minute", "time.Hour", "rendezvous.RemovalTimeout",
	}, selected(node))
}

func selected(node ast.Node) string {
	selector, ok := node.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	if name, ok := selector.X.(*ast.Ident); ok {
		return name.Name + "." + selector.Sel.Name
	}
	return "." + selector.Sel.Name
}

func convertsUnits(unit, parent ast.Node) bool {
	switch parent := parent.(type) {
	case *ast.BinaryExpr:
		call, _ := parent.X.(*ast.CallExpr)
		return parent.Y == unit && (parent.Op == token.QUO || parent.Op == token.REM || call != nil && selected(call.Fun) == "time.Duration")
	case *ast.CallExpr:
		name, _ := parent.Fun.(*ast.Ident)
		return name != nil && (name.Name == "int64" || name.Name == "float64") ||
			strings.HasSuffix(selected(parent.Fun), ".Round") || strings.HasSuffix(selected(parent.Fun), ".Truncate")
	}
	return false
}

// declaration returns the name of the innermost constant, variable or function on a path from the root of a file.
func declaration(path []ast.Node) string {
	for i, node := range slices.Backward(path) {
		switch node := node.(type) {
		case *ast.ValueSpec:
			return node.Names[max(0, slices.IndexFunc(node.Values, func(value ast.Expr) bool { return value == path[i+1] }))].Name
		case *ast.FuncDecl:
			return receiver(node) + node.Name.Name
		}
	}
	return ""
}

func receiver(function *ast.FuncDecl) string {
	if function.Recv != nil {
		for node := range ast.Preorder(function.Recv.List[0].Type) {
			if name, ok := node.(*ast.Ident); ok {
				return name.Name + "."
			}
		}
	}
	return ""
}
