package upgrade

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var record = flag.Bool("record", false, "let the latest release write its archive for TestStoredData")

// stored is what a release served from the data in its archive.
type stored struct {
	Compacted int64
	// Saved is in the snapshot and the backup. Killed is in the data directory.
	Saved, Killed contents
	Auth          string
	// Early is the last acknowledged value in the directory early, if the archive has that.
	Early string `json:",omitempty"`
}

// unpack copies a directory of an archive in testdata, and returns the path of the copy.
func unpack(t *testing.T, name, dir string) string {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join("testdata", name+".zip"))
	require.NoError(t, err, "testdata/README.md says how to record an archive")
	defer archive.Close()
	files, err := fs.Sub(archive, dir)
	require.NoError(t, err)
	target := t.TempDir()
	require.NoError(t, os.CopyFS(target, files))
	return target
}

// recorded returns the stored.json in a directory of an archive.
func recorded(t *testing.T, name, dir string) (want stored) {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join("testdata", name+".zip"))
	require.NoError(t, err)
	defer archive.Close()
	encoded, err := fs.ReadFile(archive, path.Join(dir, "stored.json"))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(encoded, &want))
	return want
}

// openStored starts the current build on the member s1 in a directory of an archive.
func openStored(t *testing.T, name, dir string, args ...string) *framework.Cluster {
	t.Helper()
	return framework.Standalone(t, framework.Options{Data: unpack(t, name, dir), Args: args})
}

// plainDir is the directory for a member that has never compressed, which the archives have from 0.10 on.
const plainDir = "plain"

// TestStoredData opens a data directory, a snapshot and a backup of each release from 0.2 on.
func TestStoredData(t *testing.T) {
	t.Parallel()
	for _, commit := range []string{
		"8cfe286f", "159de185", "d3c38e6b", "4f5e04ee", "ab96be0f", "99730ecd", "bde1a334", "6f842678",
		framework.ReleasedCommit(),
	} {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join("testdata", commit+".zip")
			if _, err := os.Stat(file); err != nil && *record && commit == framework.ReleasedCommit() {
				dir := t.TempDir()
				recordData(t, dir, true)
				recordData(t, filepath.Join(dir, plainDir), false)
				writeArchive(t, file, dir)
			}
			dir := unpack(t, commit, ".")
			storedDataOpens(t, dir, recorded(t, commit, "."))
			if _, err := os.Stat(filepath.Join(dir, plainDir)); err == nil {
				storedDataOpens(t, unpack(t, commit, plainDir), recorded(t, commit, plainDir))
			}
		})
	}
}

func storedDataOpens(t *testing.T, dir string, want stored) {
	c := framework.Standalone(t, framework.Options{Data: dir})
	require.Equal(t, want.Auth, describe(t, c))
	etcdctl(t, c, "auth disable "+rootFlag)
	require.Equal(t, want.Killed, read(t, c, want.Compacted))
	save(t, c) // verifies the checksum

	current := framework.Program(t, "holdfast")
	bucket := filepath.Join(dir, "backup")
	must(t, current, "backup", "verify", "--from", bucket)
	must(t, current, "backup", "restore", "--from", bucket, "--output", filepath.Join(dir, "restored.db"))
	for _, file := range []string{"snapshot.db", "restored.db"} {
		restored := framework.Standalone(t, framework.Options{Before: restoreWith(current, filepath.Join(dir, file))})
		require.Equal(t, want.Saved, read(t, restored, want.Compacted), file)
	}

	// The member keeps its generation, so the backup continues its timeline.
	put, err := c.Client(t).Put(bounded(t), "after", "the upgrade")
	require.NoError(t, err)
	list := []string{"backup", "list", "--from", bucket, "--write-out", "json"}
	runUntil(t, current, []string{"backup", "run", "--endpoints", c.Endpoints()[0], "--to", bucket},
		list, fmt.Sprintf(`"last_revision": ?%d,`, put.Header.Revision))
	var listed struct{ Ranges []struct{ Timeline int } }
	require.NoError(t, json.Unmarshal([]byte(must(t, current, list...)), &listed))
	require.Len(t, listed.Ranges, 1)
}

// backUpTo has the program copy the cluster into the bucket, up to a put.
func backUpTo(t *testing.T, program string, c *framework.Cluster, bucket string, last *clientv3.PutResponse) {
	t.Helper()
	runUntil(t, program, []string{"backup", "run", "--endpoints", c.Endpoints()[0], "--to", bucket},
		[]string{"backup", "list", "--from", bucket, "--write-out", "json"},
		fmt.Sprintf(`"last_revision": ?%d,`, last.Header.Revision))
}

// recordData runs the latest release until it is killed, and leaves all that it has written in dir.
func recordData(t *testing.T, dir string, compress bool) {
	bucket := filepath.Join(dir, "backup")
	require.NoError(t, os.MkdirAll(bucket, 0o700))
	c := framework.Standalone(t, framework.Options{
		Build: framework.Released, Data: dir, Args: []string{"--bcrypt-cost=4"},
	})
	want := stored{Compacted: fill(t, c.Client(t))}
	if compress {
		c.Kill(t, "s1", syscall.SIGTERM)
		c.Wait(t, "s1")
		c.Redefine("s1", func(p *runner.Process) { p.Args = append(p.Args, compressFlag) })
		c.Start(t, "s1")
		awaitStatus(t, c, "Compression stores")
		// These give the archive all kinds of elements that the release's encoder writes. The last value is larger
		// than the part that may refer to its base.
		values := editedValues(rand.New(rand.NewPCG(0, 0)))[:4]
		for _, value := range append(values, slices.Concat(values...)) {
			_, err := c.Client(t).Put(bounded(t), "edited", string(value))
			require.NoError(t, err)
		}
	}
	client, released := c.Client(t), framework.Released(t, "holdfast")
	backUpTo(t, released, c, bucket, putSiblings(t, client)) // in the backup's snapshot
	backUpTo(t, released, c, bucket, putSiblings(t, client)) // in a segment
	require.NoError(t, os.Rename(save(t, c), filepath.Join(dir, "snapshot.db")))
	want.Saved = read(t, c, want.Compacted)

	etcdctl(t, c, "put last value", "user add root:secret", "user grant-role root root", "user add alice:pw",
		"role add reader", "role grant-permission reader read key --prefix", "user grant-role alice reader")
	want.Killed = read(t, c, want.Compacted)
	etcdctl(t, c, "auth enable")
	want.Auth = describe(t, c)
	c.Kill(t, "s1", syscall.SIGKILL)
	c.Wait(t, "s1")

	encoded, err := json.Marshal(want)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "stored.json"), encoded, 0o600))
}

func etcdctl(t *testing.T, c *framework.Cluster, commands ...string) {
	t.Helper()
	for _, command := range commands {
		_, stderr, err := c.Etcdctl(t, strings.Fields(command)...)
		require.NoError(t, err, stderr)
	}
}

func writeArchive(t *testing.T, file, dir string) {
	t.Helper()
	var content bytes.Buffer
	archive := zip.NewWriter(&content)
	require.NoError(t, archive.AddFS(os.DirFS(dir)))
	require.NoError(t, archive.Close())
	require.NoError(t, os.WriteFile(file, content.Bytes(), 0o644))
}
