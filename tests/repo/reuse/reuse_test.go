package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// project is a small repository. Each of its test packages depends on something else.
var project = map[string]string{
	".gitignore":           "/bin\n",
	"go.mod":               "module example.test\n\ngo 1.27\n",
	"README.md":            "# A project\n",
	"docs/page.md":         "# A page\n",
	"deploy/server.conf":   "port 1\n",
	"proto/api.proto":      "syntax = \"proto3\";\n",
	"tools/peer/go.mod":    "module peer\n\nrequire example.test/server v1.0.0\n",
	"tools/versions.mk":    "LINTER := 1\n",
	"low/low.go":           "package low\n\nimport _ \"embed\"\n\n//go:embed static/page.html\nvar Page string\n",
	"low/static/page.html": "<p>\n",
	"other/other.go":       "package other\n",
	"linked/linked.go":     "package linked\n\nimport _ \"example.test/low\"\n",
	"linked/a_test.go":     testFile("linked", `os.Getpid()`),
	"linked/testdata/case": "1\n",
	"reader/a_test.go":     testFile("reader", `os.ReadFile("../docs/page.md"); os.ReadDir("../docs")`),
	// Its name is that of another package.
	"starter/reader/a_test.go": testFile("reader", `os.StartProcess(os.Getenv("SERVER"), nil, &os.ProcAttr{})`),
}

func testFile(name, body string) string {
	return "package " + name + "\n\nimport (\n\"os\"\n\"testing\"\n)\n\nfunc TestIt(t *testing.T) {\n" + body + "\n}\n"
}

func write(t *testing.T, name, text string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
	require.NoError(t, os.WriteFile(name, []byte(text), 0o755))
}

func git(t *testing.T, args ...string) {
	t.Helper()
	identity := []string{"-c", "user.name=test", "-c", "user.email=test@example.test", "-c", "commit.gpgsign=false"}
	text, err := exec.CommandContext(t.Context(), "git", slices.Concat(identity, args)...).CombinedOutput()
	require.NoError(t, err, "%s", text)
}

// enter creates the project with an empty record of passes, and changes to its directory.
func enter(t *testing.T, files map[string]string) {
	t.Helper()
	buildCache, err := output(t.Context(), "", "go", "env", "GOCACHE")
	require.NoError(t, err)
	t.Setenv("GOCACHE", strings.TrimSpace(buildCache))
	for _, name := range []string{"REUSE", "REUSE_REPORT", "GOWORK"} {
		t.Setenv(name, "")
	}
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("SERVER", filepath.Join(t.TempDir(), "server"))
	write(t, os.Getenv("SERVER"), "#!/bin/sh\n")
	chdir(t)
	for name, text := range files {
		write(t, name, text)
		require.NoError(t, os.Chmod(name, 0o644))
	}
	git(t, "init", "--quiet")
	git(t, "add", ".")
	git(t, "commit", "--quiet", "--message=start")
}

// chdir changes to a new directory.
func chdir(t *testing.T) {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	t.Chdir(dir)
}

// ran runs the command, and returns the steps that it has not reused.
func ran(t *testing.T, args ...string) (steps []string, _ error) {
	t.Helper()
	var out strings.Builder
	err := run(t.Context(), args, &out)
	for line := range strings.Lines(out.String()) {
		if strings.HasSuffix(line, "of CPU time\n") {
			steps = append(steps, strings.TrimPrefix(strings.Fields(line)[1], "example.test/"))
		}
	}
	slices.Sort(steps)
	return steps, err
}

func requireRuns(t *testing.T, want string, args ...string) {
	t.Helper()
	steps, err := ran(t, args...)
	require.NoError(t, err)
	require.Equal(t, want, strings.Join(steps, " "))
}

func TestChangeRerunsWhatDependsOnIt(t *testing.T) {
	enter(t, project)
	const all = "linked reader starter/reader"
	requireAll := func(t *testing.T, tests, checks string) {
		t.Helper()
		requireRuns(t, tests, "test", "-p=2", "./...")
		for _, scope := range []string{"programs", "code", "all"} {
			want := ""
			if slices.Contains(strings.Fields(checks), scope) {
				want = scope
			}
			requireRuns(t, want, "check", "-scope="+scope, scope, "true")
		}
	}
	requireAll(t, all, "programs code all")
	requireAll(t, "", "")

	for _, c := range []struct{ file, tests, checks string }{
		{"low/low.go", "linked starter/reader", "programs code all"},
		{"low/static/page.html", "linked starter/reader", "programs code all"},
		{"other/other.go", "starter/reader", "programs code all"},
		{"proto/api.proto", "starter/reader", "programs code all"},
		{"deploy/server.conf", "starter/reader", "programs code all"},
		{"tools/versions.mk", "starter/reader", "programs code all"},
		{"tools/peer/go.mod", all, "programs code all"},
		{"linked/a_test.go", "linked", "code all"},
		{"linked/testdata/case", "linked", "code all"},
		{"docs/page.md", "reader", "all"},
		{"docs/new.md", "reader", "all"},
		{"README.md", "", "all"},
		{os.Getenv("SERVER"), "starter/reader", ""},
	} {
		t.Log("after a change to", c.file)
		text, _ := os.ReadFile(c.file)
		require.NoError(t, os.WriteFile(c.file, append(text, '\n'), 0o644))
		requireAll(t, c.tests, c.checks)
	}

	t.Log("another clone has the same passes")
	git(t, "add", ".")
	git(t, "commit", "--quiet", "--message=change")
	origin, err := os.Getwd()
	require.NoError(t, err)
	chdir(t)
	git(t, "clone", "--quiet", origin, ".")
	requireAll(t, "", "all")

	requireRuns(t, "reader", "test", "-with=-test.short", "./reader")
	t.Setenv("HOLDFAST_SEED", "123456")
	requireRuns(t, "reader", "test", "./reader")
	t.Setenv("REUSE", "off")
	requireRuns(t, "reader", "test", "./reader")
}

func TestOnlyAPassIsReused(t *testing.T) {
	enter(t, map[string]string{
		".gitignore": "/bin\n", "go.mod": project["go.mod"],
		"flaky/a_test.go": testFile("flaky", `if os.Getenv("BROKEN") != "" { t.Fatal("the reason") }`),
	})
	requireFails := func() {
		t.Helper()
		var out strings.Builder
		require.ErrorContains(t, run(t.Context(), []string{"test", "./flaky"}, &out), "1 of 1 packages failed")
		require.Contains(t, out.String(), "the reason")
	}
	requireRuns(t, "flaky", "test", "./flaky")

	t.Setenv("BROKEN", "1")
	t.Setenv("REUSE", "off")
	requireFails()
	t.Setenv("REUSE", "")
	requireFails()

	for range 2 {
		_, err := ran(t, "check", "lint", "false")
		require.ErrorContains(t, err, "lint failed")
	}
}

func TestChangeDuringAStepDoesNotCountAsTested(t *testing.T) {
	enter(t, map[string]string{"file": "before\n"})
	for range 2 {
		requireRuns(t, "edit", "check", "edit", "sh", "-c", "echo after >file")
		git(t, "checkout", "--quiet", "file")
	}
}

func TestPreparationRunsOnlyForATestThatIsDue(t *testing.T) {
	enter(t, map[string]string{
		".gitignore": "/bin\n", "go.mod": project["go.mod"], "Dockerfile": "",
		"image/a_test.go": testFile("image", `os.Getpid()`),
	})
	args := []string{"test", "-prepare=mkdir -p bin; echo built >>bin/log", "./image"}
	requireRuns(t, "image", args...)
	requireRuns(t, "", args...)
	write(t, "Dockerfile", "FROM scratch\n")
	requireRuns(t, "image", args...)
	log, err := os.ReadFile("bin/log")
	require.NoError(t, err)
	require.Equal(t, "built\nbuilt\n", string(log))
}
