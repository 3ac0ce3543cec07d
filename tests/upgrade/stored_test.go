package upgrade

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/framework"
)

var record = flag.Bool("record", false, "let the releases write the archives of TestStoredData")

// stored is what a release served from the data in its archive.
type stored struct {
	Compacted int64
	// Saved is in the snapshot and the backup. Killed is in the data directory.
	Saved, Killed contents
	Auth          string
	// Early is the last acknowledged value in earlyDir, if the archive has that.
	Early string `json:",omitempty"`
}

// TestStoredData opens a data directory, a snapshot and a backup of each release after the first.
func TestStoredData(t *testing.T) {
	t.Parallel()
	for _, release := range framework.Releases()[1:] {
		t.Run(release.Commit, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join("testdata", release.Commit+".zip")
			if *record {
				writeArchive(t, path, recordData(t, release))
			}
			archive, err := zip.OpenReader(path)
			require.NoError(t, err, "write it with ALL_RELEASES=1 go test ./tests/upgrade -run %s -record", t.Name())
			defer archive.Close()
			dir := t.TempDir()
			require.NoError(t, os.CopyFS(dir, archive))
			storedDataOpens(t, release, dir)
		})
	}
}

func storedDataOpens(t *testing.T, release framework.Release, dir string) {
	encoded, err := os.ReadFile(filepath.Join(dir, "stored.json"))
	require.NoError(t, err)
	var want stored
	require.NoError(t, json.Unmarshal(encoded, &want))

	c := framework.Standalone(t, framework.Options{Data: dir})
	require.Equal(t, want.Auth, describe(t, c))
	etcdctl(t, c, "auth disable "+rootFlag)
	require.Equal(t, want.Killed, read(t, c, want.Compacted))

	current := framework.Program(t, "holdfast")
	bucket := filepath.Join(dir, "backup")
	must(t, current, "backup", "verify", "--from", bucket)
	must(t, current, "backup", "restore", "--from", bucket, "--output", filepath.Join(dir, "restored.db"))
	for _, file := range []string{"snapshot.db", "restored.db"} {
		restored := framework.Standalone(t, framework.Options{Before: restoreWith(current, filepath.Join(dir, file))})
		require.Equal(t, want.Saved, read(t, restored, want.Compacted), file)
	}
	if slices.Contains(releasesWithTickets(), release) {
		storedLogsOpen(t, dir, want)
	}
}

// recordData runs a release until it is killed, and returns the directory of all that it has written.
func recordData(t *testing.T, release framework.Release) (dir string) {
	dir = t.TempDir()
	c := framework.Standalone(t, framework.Options{Build: release.Program, Data: dir, Args: []string{"--bcrypt-cost=4"}})
	want := stored{Compacted: fill(t, c.Client(t))}
	if slices.Contains(releasesWithCompression(), release) {
		c.Kill(t, "s1", syscall.SIGTERM)
		c.Wait(t, "s1")
		c.Redefine("s1", func(p *runner.Process) { p.Args = append(p.Args, compressFlag) })
		c.Start(t, "s1")
		awaitStatus(t, c, "Compression stores")
	}
	client := c.Client(t)
	bucket := filepath.Join(dir, "backup")
	require.NoError(t, os.Mkdir(bucket, 0o700))
	backUpTo := func(last *clientv3.PutResponse) {
		runUntil(t, release.Program(t, "holdfast"),
			[]string{"backup", "run", "--endpoints", c.Endpoints()[0], "--to", bucket},
			[]string{"backup", "list", "--from", bucket, "--write-out", "json"},
			fmt.Sprintf(`"last_revision": ?%d,`, last.Header.Revision))
	}
	backUpTo(putSiblings(t, client)) // in the backup's snapshot
	backUpTo(putSiblings(t, client)) // in a segment
	require.NoError(t, os.Rename(save(t, c), filepath.Join(dir, "snapshot.db")))
	want.Saved = read(t, c, want.Compacted)

	etcdctl(t, c, "put last value", "user add root:secret", "user grant-role root root", "user add alice:pw",
		"role add reader", "role grant-permission reader read key --prefix", "user grant-role alice reader")
	want.Killed = read(t, c, want.Compacted)
	etcdctl(t, c, "auth enable")
	want.Auth = describe(t, c)
	c.Kill(t, "s1", syscall.SIGKILL)
	c.Wait(t, "s1")

	if slices.Contains(releasesWithTickets(), release) {
		want.Early = recordEarlyCommit(t, release, dir)
		recordRestore(t, release, dir)
	}
	encoded, err := json.Marshal(want)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "stored.json"), encoded, 0o600))
	return dir
}

func etcdctl(t *testing.T, c *framework.Cluster, commands ...string) {
	t.Helper()
	for _, command := range commands {
		_, stderr, err := c.Etcdctl(t, strings.Fields(command)...)
		require.NoError(t, err, stderr)
	}
}

func writeArchive(t *testing.T, path, dir string) {
	t.Helper()
	var content bytes.Buffer
	archive := zip.NewWriter(&content)
	require.NoError(t, archive.AddFS(os.DirFS(dir)))
	require.NoError(t, archive.Close())
	require.NoError(t, os.WriteFile(path, content.Bytes(), 0o644))
}
