package packages_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	repository = "github.com/holdfastdb/holdfast"
	release    = "v0.999.0"
)

// clone returns a clone of the checkout's last commit, and makes git and Go use it as the repository.
func clone(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	run(t, dir, "git", "clone", "--quiet", "--no-tags", checkout(t), ".")
	gitConfig := filepath.Join(t.TempDir(), "gitconfig")
	text := "[user]\nname = Test\nemail = test@example.invalid\n" +
		"[url \"file://" + dir + "\"]\ninsteadOf = https://" + repository + "\n"
	require.NoError(t, os.WriteFile(gitConfig, []byte(text), 0o600))
	goEnv := func(name string) string { return strings.TrimSpace(run(t, dir, "go", "env", name)) }
	cache, ownCache := goEnv("GOMODCACHE"), t.TempDir()
	shareModules(t, cache, ownCache, "")
	for name, value := range map[string]string{
		"GIT_CONFIG_GLOBAL": gitConfig, "GIT_ALLOW_PROTOCOL": "file", "MAKEFLAGS": "",
		"GOMODCACHE": ownCache, "GOPROXY": "file://" + cache + "/cache/download," + goEnv("GOPROXY"),
		"GOPRIVATE": repository, "GOSUMDB": "off",
		"GOFLAGS": "-modcacherw -trimpath -buildvcs=false", "CGO_ENABLED": "0",
	} {
		t.Setenv(name, value)
	}
	return dir
}

// shareModules links the third-party modules of one module cache into another, so that Go need not unpack them again.
// It leaves out Holdfast's modules and Go's clones, so that the test's releases do not stay in the user's cache.
func shareModules(t *testing.T, from, to, dir string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(from, dir))
	require.NoError(t, err)
	for _, entry := range entries {
		switch path := filepath.Join(dir, entry.Name()); {
		case entry.Name() == "holdfastdb", path == "cache/vcs":
		case entry.Name() == "github.com", path == "cache", path == "cache/download":
			require.NoError(t, os.Mkdir(filepath.Join(to, path), 0o700))
			shareModules(t, from, to, path)
		default:
			require.NoError(t, os.Symlink(filepath.Join(from, path), filepath.Join(to, path)))
		}
	}
}

// TestRelease rehearses a pre-release and then the release, from `make release` to the published files.
func TestRelease(t *testing.T) {
	dir := clone(t)
	run(t, dir, "git", "checkout", "--quiet", "-B", "rehearsal")
	for _, c := range []struct{ version, next string }{{release + "-rc.1", "0.999.0"}, {release, "0.1000.0"}} {
		passed := t.Run(c.version, func(t *testing.T) {
			run(t, dir, "make", "release", "VERSION="+c.version)
			checkNextVersion(t, dir, c.next)
			dated := strings.Contains(read(t, dir, "CHANGELOG.md"), "\n## Unreleased\n\n## "+c.version+" (")
			require.Equal(t, c.version == release, dated, "only a release gets a section of the changelog")

			tagged := t.TempDir()
			run(t, tagged, "git", "clone", "--quiet", "--branch", c.version, dir, ".")
			checkModules(t, tagged, c.version)
			checkSourceBuilds(t, tagged)
			program := install(t, c.version)
			require.Contains(t, run(t, "", program, "--version"), "holdfast Version: "+c.version+"\n")
			checkServing(t, program, read(t, tagged, "deploy/packaging/holdfast.yml"))
			checkPublished(t, tagged, c.version, publish(t, tagged, c.version, program))
		})
		require.True(t, passed)
	}

	user := t.TempDir()
	run(t, user, "go", "mod", "init", "example.invalid/user")
	run(t, user, "go", "get", repository+"/deploy/embed/embedtest@"+release)
	run(t, user, "go", "build", unoptimized, repository+"/deploy/embed/embedtest")
}

// unoptimized speeds up the compilation of Holdfast's packages, which Go repeats for each version. All other packages
// come from the build cache.
const unoptimized = "-gcflags=" + repository + "/...=-N -l -dwarf=false"

// install installs holdfast as the manual says, and returns its path.
func install(t *testing.T, version string) string {
	t.Helper()
	bin := t.TempDir()
	t.Setenv("GOBIN", bin)
	run(t, bin, "go", "install", unoptimized, "-ldflags=-s", repository+"/deploy/holdfast@"+version)
	return filepath.Join(bin, "holdfast")
}

// checkNextVersion checks that development goes on as before the release, but with the next version.
func checkNextVersion(t *testing.T, dir, next string) {
	t.Helper()
	for file := range strings.FieldsSeq(run(t, dir, "git", "diff", "--name-only", "HEAD~2")) {
		require.Regexp(t, `\.md$|/Chart\.yaml$|^services/base/version/version\.go$`, file)
	}
	require.Contains(t, read(t, dir, "services/base/version/version.go"), `Holdfast = "`+next+`-dev"`)
	require.Contains(t, read(t, dir, "deploy/helm/holdfast/Chart.yaml"), "\nversion: "+next+"\n")
	require.Contains(t, matches(t, `imageTag: (\S+)`, manual(t, dir)), next+"-dev")
	require.Empty(t, deniesTags.FindAllString(manual(t, dir), -1))
	require.NotContains(t, run(t, dir, "make", "--dry-run", "bin/holdfast"), ".Holdfast=", "the last tag overrides it")
}

// checkModules downloads every module as Go does, and compares its checksums with those in the others' go.sum.
func checkModules(t *testing.T, tagged, version string) {
	t.Helper()
	modules := strings.Fields(run(t, tagged, "go", "list", "-m"))
	require.Contains(t, modules, repository+"/tests")
	var sums []string
	for _, module := range modules {
		var got struct{ Sum, GoModSum string }
		output := run(t, t.TempDir(), "go", "mod", "download", "-json", module+"@"+version)
		require.NoError(t, json.Unmarshal([]byte(output), &got))
		sums = append(sums, module+" "+version+" "+got.Sum, module+" "+version+"/go.mod "+got.GoModSum)
	}
	for _, module := range modules {
		dir := filepath.Join(tagged, strings.TrimPrefix(module, repository))
		require.NotContains(t, read(t, dir, "go.mod"), "=>", "go install refuses replace directives")
		require.Subset(t, sums, regexp.MustCompile("(?m)^"+repository+"/.*").FindAllString(read(t, dir, "go.sum"), -1))
		run(t, dir, "env", "GOWORK=off", "go", "list", "-deps", "-test", "./...") // needs every checksum
	}
}

// checkSourceBuilds checks that make and the Dockerfile take Holdfast's packages from a checkout of the tag.
func checkSourceBuilds(t *testing.T, tagged string) {
	t.Helper()
	const list = "go list -deps -f {{.Dir}} ../proxy/cmd/proxy"
	deploy, own := filepath.Join(tagged, "deploy"), filepath.Join(tagged, "services/base/version")+"\n"
	require.Contains(t, run(t, deploy, "sh", "-c", list), own)

	dockerfile := strings.ReplaceAll(read(t, deploy, "images/Dockerfile"), "\\\n", "")
	stage := regexp.MustCompile(`(?s) AS modules\n.*?\nARG GOPROXY`).FindString(dockerfile)
	steps := strings.Join(regexp.MustCompile(`(?m)^(ENV|RUN) .*\n`).FindAllString(stage, -1), "")
	script := strings.NewReplacer("ENV ", "export ", "RUN ", "", "/src", tagged).Replace(steps)
	require.Contains(t, run(t, deploy, "sh", "-euc", script+list), own)
}

func TestRefusedReleaseChangesNothing(t *testing.T) {
	dir := clone(t)
	state := func() string {
		return run(t, dir, "git", "show-ref", "--head") + run(t, dir, "git", "diff", "HEAD")
	}
	refused := func(want string, args ...string) {
		t.Helper()
		before := state()
		out, err := exec.CommandContext(t.Context(), "make", append([]string{"-C", dir, "release"}, args...)...).CombinedOutput()
		require.Error(t, err, "%s", out)
		require.Contains(t, string(out), want)
		require.Equal(t, before, state())
	}
	refused("VERSION is required")
	for _, version := range []string{"", "1.2", "v2.0.0", "v0.01.0", "v0.1.0+build", "v0.1.0; true"} {
		refused("VERSION must look like", "VERSION="+version)
	}
	run(t, dir, "git", "tag", "proxy/v0.2.0")
	refused("tagged already", "VERSION=0.2.0")

	hook := filepath.Join(dir, ".git/hooks/commit-msg")
	require.NoError(t, os.MkdirAll(filepath.Dir(hook), 0o700))
	require.NoError(t, os.WriteFile(hook, []byte("#!/bin/sh\n! grep Resume \"$1\"\n"), 0o700))
	refused("Resume development", "VERSION="+release) // fails at the last step

	require.NoError(t, os.WriteFile(filepath.Join(dir, "README.md"), []byte("Sadly, no tagged release.\n"), 0o600))
	refused("commit or stash", "VERSION="+release)
	run(t, dir, "git", "commit", "--all", "--message", "Edit the README")
	refused("the manual would deny its own release", "VERSION="+release)
}
