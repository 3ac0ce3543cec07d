package packages_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"
)

// registry is where the rehearsed workflow would push.
const registry = "registry.invalid/owner"

// deniesTags matches the statements that a release makes false.
var deniesTags = regexp.MustCompile(`(?i)no tagged release|no version has a published tag|until there is a tag`)

// manual returns the text of the README and of all pages in docs/.
func manual(t *testing.T, dir string) string {
	t.Helper()
	pages, err := filepath.Glob(filepath.Join(dir, "docs", "*.md"))
	require.NoError(t, err)
	text := []string{read(t, dir, "README.md")}
	for _, page := range pages {
		text = append(text, read(t, page))
	}
	return strings.Join(text, "\n")
}

func writeScript(t *testing.T, path, commands string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\n"+commands+"\n"), 0o700))
}

// publish runs the steps of the workflow's job "release" in a checkout of the tag. It returns the command lines of
// docker, helm and gh, which are only recorded. Scripts that start the given program stand in for the built programs;
// the other tests of this package check real packages.
func publish(t *testing.T, tagged, version, program string) (commands string) {
	t.Helper()
	temp := t.TempDir()
	for _, name := range []string{"docker", "helm", "gh"} {
		record := fmt.Sprintf(`echo "%s $*" >>'%s/commands'`, name, temp)
		writeScript(t, filepath.Join(temp, name), record+"\n[ $1 != version ] || echo "+runtime.GOARCH)
	}
	realMake, err := exec.LookPath("make")
	require.NoError(t, err)
	makeCommand := "exec '" + realMake + "' -o bin/share -o bin/nfpm"
	for _, name := range []string{
		"holdfast", "proxy", "consensus-node", "watch-hub", "lease-service", "health", "etcdctl", "etcdutl",
	} {
		writeScript(t, filepath.Join(tagged, "bin", name), "exec '"+program+`' "$@"`)
		makeCommand += " -o bin/" + name
	}
	writeScript(t, filepath.Join(temp, "make"), makeCommand+` "$@"`)
	require.NoError(t, os.Mkdir(filepath.Join(tagged, "bin/share"), 0o700))
	require.NoError(t, os.Symlink(filepath.Join(checkout(t), "bin/nfpm"), filepath.Join(tagged, "bin/nfpm")))

	for name, value := range map[string]string{
		"PATH": temp + ":" + os.Getenv("PATH"), "PLATFORMS": "linux/" + runtime.GOARCH, "RUNNER_TEMP": temp,
		"GITHUB_REF_NAME": version, "GITHUB_REPOSITORY_OWNER": "Owner", "GITHUB_ACTOR": "actor", "GH_TOKEN": "none",
		"REGISTRY": "registry.invalid",
	} {
		t.Setenv(name, value)
	}
	var workflow struct {
		Jobs map[string]struct{ Steps []struct{ Run string } }
	}
	require.NoError(t, yaml.Unmarshal([]byte(read(t, tagged, ".github/workflows/release.yml")), &workflow))
	for _, step := range workflow.Jobs["release"].Steps {
		run(t, tagged, "bash", "-ec", step.Run)
	}
	return read(t, temp, "commands")
}

// matches returns the first group of each match, and requires at least one.
func matches(t *testing.T, pattern, text string) (found []string) {
	t.Helper()
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	require.NotEmpty(t, found, "nothing matches %s", pattern)
	return found
}

// checkPublished compares what the workflow's commands publish with what the tagged manual and chart name.
func checkPublished(t *testing.T, tagged, version, commands string) {
	t.Helper()
	pages := manual(t, tagged)
	require.Empty(t, deniesTags.FindAllString(pages, -1))
	require.Contains(t, matches(t, `go install (\S+)@`, pages), repository+"/deploy/holdfast")

	pushed := matches(t, `(?m)^docker push `+registry+`/(\S+):`+version+`$`, commands)
	require.ElementsMatch(t, matches(t, `(?m)^docker build .*--tag holdfast/(\S+):`+version+` `, commands), pushed)
	require.Subset(t, pushed, matches(t, "[ `=]holdfast/([a-z-]+)[:`]", pages))
	for _, tag := range matches(t, `(?:imageTag: |holdfast/etcd:)([\w.-]+)`, pages) {
		require.Equal(t, version, tag)
	}

	templates := run(t, tagged, "git", "grep", "-h", "image:", "deploy/helm", "deploy/kubernetes")
	require.Subset(t, pushed, matches(t, `(?:"holdfast.image" \(list \$ "|image: holdfast/)([a-z-]+)`, templates))
	require.Contains(t, read(t, tagged, "deploy/helm/holdfast/values.yaml"), "\n  repository: "+registry+"\n")
	require.Contains(t, commands, "--version "+version[1:]+" --app-version "+version+"\n")
	require.Contains(t, commands, "helm push holdfast-"+version[1:]+".tgz oci://"+registry+"/charts\n")

	create := matches(t, `(?m)^gh release create `+version+` (.*)`, commands)[0]
	require.Equal(t, strings.Contains(version, "-"), strings.Contains(create, "--prerelease"))
	files := matches(t, ` dist/(\S+)`, create)
	summed := matches(t, `(?m)^(.*): OK$`, run(t, filepath.Join(tagged, "dist"), "sha256sum", "--check", "SHA256SUMS"))
	require.ElementsMatch(t, append(summed, "SHA256SUMS"), files)
	for _, file := range summed {
		require.Regexp(t, `^[\w.-]+$`, file, "GitHub renames a file with other characters")
		require.Contains(t, file, version[1:])
	}
	for _, pattern := range matches(t, `(holdfast_\S+\.(?:deb|tar\.gz))`, pages) {
		pattern = strings.ReplaceAll(pattern, "amd64", runtime.GOARCH)
		require.True(t, slices.ContainsFunc(files, func(file string) bool {
			matched, err := filepath.Match(pattern, file)
			return matched && err == nil
		}), "the manual names %s, but the release has %v", pattern, files)
	}
}
