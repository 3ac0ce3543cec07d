//go:build dockerfile

package compose

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// buildTimeout allows for compiling all programs without a build cache.
const buildTimeout = 30 * time.Minute

// TestBuildFromSource runs `up --build` in a copy of the repository without bin/. Only the base images
// are replaced by offline ones. It takes minutes, so only `make test-dockerfile` sets its build tag.
func TestBuildFromSource(t *testing.T) {
	e := newEngine(t)
	e.project += "-build"
	e.root = e.checkout(t)
	require.NoError(t, os.Mkdir(filepath.Join(e.root, "certs"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(e.root, "certs", "ca.key"), nil, 0o600))
	e.timeout = buildTimeout
	e.env = []string{
		"HOLDFAST_TAG=" + e.project, "HOLDFAST_GO_IMAGE=holdfast-offline/golang",
		"HOLDFAST_NATS_IMAGE=holdfast-offline/nats", "HOLDFAST_DEBIAN_IMAGE=holdfast-offline/debian",
	}
	defer e.removeImages(t, e.project)
	defer e.down(t)

	e.must(t, slices.Concat(e.compose, []string{"up", "--build", "--detach", "haproxy", "nats"})...)
	for _, service := range []string{"consensus-1", "consensus-2", "consensus-3", "watch-hub", "lease-service", "proxy", "haproxy", "nats"} {
		e.healthy(t, e.containers(t, service)[0])
	}
	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	useEveryService(ctx, t, (&load{address: e.address("HOLDFAST_CLIENT_PORT")}).dial(t, "built").Client, "key")
	require.NoDirExists(t, filepath.Join(e.root, "bin"))

	// An update builds an edit, and replaces the containers.
	edit(t, e.root, "proxy/app/proxy.go", "ready to serve client requests", "ready after the edit")
	requireCachedDependencies(t, e.must(t, "sh", "-c", "make compose-update 2>&1"))
	require.Contains(t, e.must(t, slices.Concat(e.compose, []string{"logs", "proxy"})...), "ready after the edit")

	// The build stage comes from the cache. It shows what the builder received.
	stage := "holdfast/build:" + e.project
	e.must(t, "docker", "build", "--file", "deploy/images/Dockerfile", "--build-arg", "GO_IMAGE=holdfast-offline/golang", "--target", "build", "--tag", stage, ".")
	container := e.must(t, "docker", "create", stage, "none")
	defer e.must(t, "docker", "rm", container)
	e.must(t, "docker", "cp", container+":/src/proxy/go.mod", t.TempDir())
	_, err := e.run(t.Context(), "docker", "cp", container+":/src/certs", t.TempDir())
	require.Error(t, err, "the build context contains certs/")
}

func edit(t *testing.T, root, file, before, after string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, file))
	require.NoError(t, err)
	require.Contains(t, string(text), before)
	require.NoError(t, os.WriteFile(filepath.Join(root, file), []byte(strings.ReplaceAll(string(text), before, after)), 0))
}

// requireCachedDependencies checks the output of the classic builder, or of BuildKit with DOCKER_BUILDKIT=1.
func requireCachedDependencies(t *testing.T, output string) {
	t.Helper()
	for _, step := range []string{"RUN go mod download", "RUN xargs go build </imports"} {
		_, following, found := strings.Cut(output, step+"\n")
		require.True(t, found, "%s is missing in:\n%s", step, output)
		require.Regexp(t, `^( ---> Using cache|(#\d+ sha256.*\n)?#\d+ CACHED)`, following, step)
	}
}

// checkout copies the files that a clone under umask 027 would have, with uncommitted changes, to a new directory.
func (e *engine) checkout(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name := range strings.SplitSeq(e.must(t, "git", "ls-files", "--cached", "--others", "--exclude-standard"), "\n") {
		content, err := os.ReadFile(filepath.Join(e.root, name))
		if os.IsNotExist(err) {
			continue // deleted but not yet committed
		}
		require.NoError(t, err)
		require.NoError(t, os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o750))
		info, err := os.Stat(filepath.Join(e.root, name))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, info.Mode()&^0o027))
	}
	return dir
}

// removeImages removes the holdfast/* images with a tag.
func (e *engine) removeImages(t *testing.T, tag string) {
	t.Helper()
	for image := range strings.FieldsSeq(e.must(t, "docker", "images", "--format", "{{.Repository}}:{{.Tag}}", "holdfast/*:"+tag)) {
		e.must(t, "docker", "rmi", image)
	}
}
