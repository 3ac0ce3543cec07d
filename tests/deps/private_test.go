package deps

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// private is the path of the module whose names may change with any commit.
const private = ours + "/internal"

// The same source builds in a module of ours, and in no other.
func TestOnlyOurModulesImportThePrivateOne(t *testing.T) {
	build := func(module string) (string, error) {
		dir := t.TempDir()
		work := "go 1.27.0\nuse .\n"
		for _, name := range modules(t) {
			work += `use "` + filepath.Join(root(t), name) + "\"\n"
		}
		sums, err := os.ReadFile(filepath.Join(root(t), "go.work.sum"))
		require.NoError(t, err)
		for name, text := range map[string]string{
			"go.work":     work,
			"go.work.sum": string(sums),
			"go.mod":      "module " + module + "\ngo 1.27.0\n",
			"user.go":     `package user; import _ "` + private + `"`,
		} {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
		command := exec.CommandContext(t.Context(), "go", "build", "-C", dir, ".")
		command.Env = append(os.Environ(), "GOWORK=", "GOPROXY=off")
		output, err := command.CombinedOutput()
		return string(output), err
	}
	output, err := build(ours + "/user")
	require.NoError(t, err, output)
	output, err = build("example.invalid/user")
	require.Error(t, err)
	require.Contains(t, output, "use of internal package "+private+" not allowed")
}

// A program can use a type that it cannot import if an exported name leads to it. That would make
// the type permanent.
func TestNoExportedNameExposesAPrivateType(t *testing.T) {
	list := func(args ...string) []string {
		var stderr strings.Builder
		command := exec.CommandContext(t.Context(), "go", append([]string{"list"}, args...)...)
		command.Dir, command.Stderr = root(t), &stderr
		output, err := command.Output()
		require.NoError(t, err, stderr.String())
		return strings.Split(strings.TrimSpace(string(output)), "\n")
	}
	public := list("-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "work")
	public = slices.DeleteFunc(public, func(path string) bool { return strings.Contains(path+"/", "/internal/") })
	require.Contains(t, public, ours+"/deploy/embed")

	compiled := map[string]string{}
	for _, line := range list(append([]string{"-export", "-f", "{{.ImportPath}} {{.Export}}"}, public...)...) {
		path, file, _ := strings.Cut(line, " ")
		compiled[path] = file
	}
	packages := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(compiled[path])
	})
	for _, path := range public {
		pkg, err := packages.Import(path)
		require.NoError(t, err)
		assert.Empty(t, exposures(pkg), "%s exposes types of the private module", path)
	}
}

func TestExposuresAreFound(t *testing.T) {
	check := func(path, source string, imported *types.Package) *types.Package {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, "source.go", source, 0)
		require.NoError(t, err)
		config := types.Config{Importer: onePackage{imported}}
		pkg, err := config.Check(path, files, []*ast.File{file}, nil)
		require.NoError(t, err)
		return pkg
	}
	shared := check(private+"/p", "package p; type T int; type I interface{ M() }", nil)
	for source, exposes := range map[string]bool{
		"func F(...*p.T) {}":                         true,
		"func F() (m map[p.T]int) { return }":        true,
		"func F[X p.I]() {}":                         true,
		"func F[X p.T | string]() {}":                true,
		"const C = p.T(1)":                           true,
		"type A = p.T":                               true,
		"type I interface{ p.I }":                    true,
		"type I interface{ M(chan p.T) }":            true,
		"type G[X p.I] int":                          true,
		"type g[X any] int; var V g[p.T]":            true,
		"type S struct{ s }; type s struct{ F p.T }": true,
		"var V s; type s int; func (*s) M(p.T) {}":   true,
		"type S struct{ f p.T; Next *S }":            false,
		"type S int; func (S) m(p.T) {}":             false,
		"func f(p.T) {}":                             false,
	} {
		pkg := check(ours+"/user", `package user; import "`+shared.Path()+`"; `+source, shared)
		assert.Equal(t, exposes, len(exposures(pkg)) > 0, source)
	}
}

// onePackage is a types.Importer that has only one package.
type onePackage struct{ pkg *types.Package }

func (o onePackage) Import(string) (*types.Package, error) { return o.pkg, nil }

// exposures returns the types of the private module that the exported names of pkg lead to, each
// with the first such name.
func exposures(pkg *types.Package) (found []string) {
	seen := map[types.Type]bool{}
	var visit func(name string, t types.Type)
	visit = func(name string, t types.Type) {
		t = types.Unalias(t)
		if seen[t] {
			return
		}
		seen[t] = true
		if named, ok := t.(*types.Named); ok && declaredIn(named, private) {
			found = append(found, name+": "+t.String())
			return
		}
		for _, part := range visibleParts(t) {
			visit(name, part)
		}
	}
	for _, name := range pkg.Scope().Names() {
		if token.IsExported(name) {
			visit(name, pkg.Scope().Lookup(name).Type())
		}
	}
	return found
}

// declaredIn reports whether the package of a type is at or below path.
func declaredIn(t *types.Named, path string) bool {
	pkg := t.Obj().Pkg()
	return pkg != nil && strings.HasPrefix(pkg.Path()+"/", path+"/")
}

// visibleParts returns the types that another package reaches from t in one step.
func visibleParts(t types.Type) (parts []types.Type) {
	if generic, ok := t.(interface{ TypeParams() *types.TypeParamList }); ok {
		for parameter := range generic.TypeParams().TypeParams() {
			parts = append(parts, parameter.Constraint())
		}
	}
	var methods []*types.Func
	switch t := t.(type) {
	case *types.Named:
		parts = slices.AppendSeq(parts, t.TypeArgs().Types())
		if declaredIn(t, ours) {
			parts = append(parts, t.Origin().Underlying())
			methods = slices.Collect(t.Origin().Methods())
		}
	case *types.Interface:
		parts = slices.AppendSeq(parts, t.EmbeddedTypes())
		methods = slices.Collect(t.Methods())
	case *types.Union:
		for term := range t.Terms() {
			parts = append(parts, term.Type())
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() || field.Embedded() {
				parts = append(parts, field.Type())
			}
		}
	case *types.Signature:
		parts = append(parts, t.Params(), t.Results())
	case *types.Tuple:
		for variable := range t.Variables() {
			parts = append(parts, variable.Type())
		}
	case *types.Map:
		parts = append(parts, t.Key(), t.Elem())
	case interface{ Elem() types.Type }: // pointers, slices, arrays and channels
		parts = append(parts, t.Elem())
	}
	for _, method := range methods {
		if method.Exported() {
			parts = append(parts, method.Type())
		}
	}
	return parts
}
