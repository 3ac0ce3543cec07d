// Package deps checks rules for the whole repository: who may import what, the versions of dependencies, the use of
// the host and of fixed durations, and that every test runs.
package deps

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	build "github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

const ours = "github.com/holdfastdb/holdfast"

func root(t *testing.T) string {
	t.Helper()
	dir, err := framework.Root()
	require.NoError(t, err)
	return dir
}

// modules are the folders that go.work names.
func modules(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root(t), "go.work"))
	require.NoError(t, err)
	var names []string
	for _, m := range regexp.MustCompile(`(?m)^\s+\./(\S+)$`).FindAllSubmatch(text, -1) {
		names = append(names, string(m[1]))
	}
	return names
}

// One version of each third-party module: a workspace builds all modules with the highest, so a difference would
// mean that a module alone is not what was tested.
func TestVersions(t *testing.T) {
	line := regexp.MustCompile(`(?m)^(?:require)?\s+(\S+) (v\S+)`)
	version, where := map[string]string{}, map[string]string{}
	for _, module := range modules(t) {
		text, err := os.ReadFile(filepath.Join(root(t), module, "go.mod"))
		require.NoError(t, err)
		for _, m := range line.FindAllSubmatch(text, -1) {
			path, v := string(m[1]), string(m[2])
			if strings.HasPrefix(path, ours) && v == build.Holdfast { // a commit of `make release`
				require.NotContains(t, string(text), "=>", "%s/go.mod", module)
				continue
			}
			if strings.HasPrefix(path, ours) {
				require.Equal(t, "v0.0.0", v, "our own come from the folder beside")
				require.Contains(t, string(text), fmt.Sprintf("%s => ../", path), "%s/go.mod has no replace for it", module)
				continue
			}
			if other, seen := version[path]; seen {
				require.Equal(t, other, v, "%s in %s and in %s (make tidy brings them together)", path, where[path], module)
			}
			version[path], where[path] = v, module
		}
	}
	require.Greater(t, len(version), 20, "the go.mod files were not understood")
}

// Users get the release of NATS that the tests run, and that is the one that standalone members embed.
func TestDeployedNATSIsTheTestedOne(t *testing.T) {
	versionsIn := func(file, pattern string) (versions []string) {
		text, err := os.ReadFile(filepath.Join(root(t), file))
		require.NoError(t, err)
		for _, m := range regexp.MustCompile(pattern+`(\d+\.\d+\.\d+)`).FindAllSubmatch(text, -1) {
			versions = append(versions, string(m[1]))
		}
		return versions
	}
	const module = `nats-io/nats-server/v2 v`
	tested := versionsIn("tools/peers/nats-server/go.mod", module)
	require.Len(t, tested, 1)
	for file, pattern := range map[string]string{
		"deploy/go.mod":                        module,
		"docker-compose.yml":                   `/nats:`,
		"deploy/helm/holdfast/values.yaml":     `image: nats:`,
		"deploy/kubernetes/kustomization.yaml": `name: nats, newTag: `,
	} {
		require.Equal(t, tested, versionsIn(file, pattern), file)
	}
}
