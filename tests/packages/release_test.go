package packages_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	repository = "github.com/holdfastdb/holdfast"
	release    = "v0.999.0"
)

// clone returns a clone of the checkout's last commit, and makes git and Go use it as the repository.
// Go gets an empty module cache, so that the test's release does not stay in the user's, and takes
// other modules from the user's cache instead of the network.
func clone(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	run(t, dir, "git", "clone", "--quiet", "--no-tags", checkout(t), ".")
	gitConfig := filepath.Join(t.TempDir(), "gitconfig")
	text := "[user]\nname = Test\nemail = test@example.invalid\n[url \"file://" + dir + "\"]\ninsteadOf = https://" + repository + "\n"
	require.NoError(t, os.WriteFile(gitConfig, []byte(text), 0o600))
	cache := strings.TrimSpace(run(t, dir, "go", "env", "GOMODCACHE"))
	for name, value := range map[string]string{
		"GIT_CONFIG_GLOBAL": gitConfig, "GIT_ALLOW_PROTOCOL": "file", "MAKEFLAGS": "",
		"GOMODCACHE": t.TempDir(), "GOPROXY": "file://" + cache + "/cache/download", "GOPRIVATE": repository, "GOSUMDB": "off",
		"GOFLAGS": "-modcacherw -trimpath -buildvcs=false", "CGO_ENABLED": "0",
	} {
		t.Setenv(name, value)
	}
	return dir
}

func TestRelease(t *testing.T) {
	dir := clone(t)
	run(t, dir, "make", "release", "VERSION="+release)
	require.Equal(t, "CHANGELOG.md\n", run(t, dir, "git", "diff", "--name-only", "HEAD~2"), "development goes on as before")
	require.Regexp(t, `\n## Unreleased\n\n## `+release+` \(`, read(t, dir, "CHANGELOG.md"))

	bin := t.TempDir()
	t.Setenv("GOBIN", bin)
	run(t, bin, "go", "install", repository+"/deploy/holdfast@"+release)
	require.Contains(t, run(t, bin, "./holdfast", "--version"), "holdfast Version: "+release+"\n")
	checkServing(t, filepath.Join(bin, "holdfast"), read(t, dir, "deploy/packaging/holdfast.yml"))

	user := t.TempDir()
	run(t, user, "go", "mod", "init", "example.invalid/user")
	run(t, user, "go", "get", repository+"/deploy/embed/embedtest@"+release)
	run(t, user, "go", "build", repository+"/deploy/embed/embedtest")

	// A checkout of the tag resolves as a workspace, and module by module with the checksums in go.sum.
	run(t, dir, "git", "checkout", "--quiet", release)
	require.Contains(t, run(t, dir, "go", "list", "-deps", "-f", "{{.Dir}}", "./deploy/holdfast"), filepath.Join(dir, "services/version"))
	t.Setenv("GOWORK", "off")
	require.Contains(t, run(t, dir, "go", "list", "-C", "deploy", "-deps", "-f", "{{.Dir}}", "./holdfast"), "/services@"+release+"/version")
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

	require.NoError(t, os.WriteFile(filepath.Join(dir, "README.md"), []byte("work in progress\n"), 0o600))
	refused("commit or stash", "VERSION="+release)
}
