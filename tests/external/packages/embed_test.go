package packages_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const embeddingTest = `package user

import (
	"testing"

	"github.com/holdfastdb/holdfast/deploy/embed/embedtest"
)

func TestPut(t *testing.T) {
	if _, err := embedtest.Client(t).Put(t.Context(), "key", "value"); err != nil {
		t.Fatal(err)
	}
}
`

// Another module follows the first commands of docs/embedding.md, and then has every package and
// checksum that it needs. Compiling them would repeat TestRelease.
func TestEmbeddingFromAClone(t *testing.T) {
	block := regexp.MustCompile("(?s)```sh\n(.*?)```").FindStringSubmatch(read(t, checkout(t), "docs/embedding.md"))
	require.NotNil(t, block)
	parent := t.TempDir()
	user := filepath.Join(parent, "user")
	require.NoError(t, os.Symlink(checkout(t), filepath.Join(parent, "holdfast")))
	require.NoError(t, os.Mkdir(user, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(user, "user_test.go"), []byte(embeddingTest), 0o600))
	cache := strings.TrimSpace(run(t, user, "go", "env", "GOMODCACHE"))
	t.Setenv("GOPROXY", "file://"+cache+"/cache/download")
	t.Setenv("GOSUMDB", "off")

	run(t, user, "go", "mod", "init", "example.invalid/user")
	for range 2 { // the page says to repeat the commands after an update
		run(t, user, "sh", "-euc", block[1])
	}
	sources := run(t, user, "go", "list", "-mod=readonly", "-deps", "-test", "-f", "{{.Dir}}", ".")
	require.Contains(t, sources, filepath.Join("holdfast", "deploy", "embed"))
	require.Contains(t, sources, filepath.Join("holdfast", "services")+"/")
}
