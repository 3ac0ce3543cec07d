package upgrade

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// requireValues checks the values of some keys.
func requireValues(t *testing.T, c *framework.Cluster, want map[string][]byte, when string) {
	t.Helper()
	client := c.Client(t)
	for key, value := range want {
		got, err := client.Get(bounded(t), key)
		require.NoError(t, err, when)
		require.Len(t, got.Kvs, 1, "%s %s", key, when)
		require.True(t, bytes.Equal(value, got.Kvs[0].Value), "%s %s", key, when)
	}
}

// Release 0.10 has acknowledged two puts, and then stopped at each start because its encoder panicked on the second.
func TestStoredPutThatStoppedTheEncoder(t *testing.T) {
	t.Parallel()
	data, want := unpack(t, "8dfaf827-stopped", "."), map[string][]byte{}
	for _, key := range []string{"a", "b"} {
		var err error
		want[key], err = os.ReadFile(filepath.Join(data, "values", key))
		require.NoError(t, err)
	}
	c := framework.Standalone(t, framework.Options{Data: data, Args: []string{compressFlag}})
	requireValues(t, c, want, "after the start")
	_, err := c.Client(t).Put(bounded(t), "c", "no alarm refuses this")
	require.NoError(t, err)
	save(t, c) // commits the database, and verifies its checksum
	restartWith(t, c, "s1", framework.Released)
	requireValues(t, c, want, "after a rollback")
}

// The current build encodes the values in every place, and the latest release reads the results too.
func TestRecordsSurviveEveryEncoder(t *testing.T) {
	t.Parallel()
	rng, current, bucket := rand.New(rand.NewPCG(testutil.Seed(t), 0)), framework.Program(t, "holdfast"), t.TempDir()
	c := framework.Standalone(t, framework.Options{Args: []string{compressFlag}})
	awaitStatus(t, c, "Compression stores")
	client, want := c.Client(t), map[string][]byte{}
	for range 2 { // the backup has the first half in its snapshot, and the second in segments
		values := testutil.RecordValues(rng, []byte("id="), 354, 150*354+20)
		for range 10 {
			values = append(values, testutil.RandomRecordValues(rng)...)
		}
		values = append(values, testutil.RecordValues(rng, []byte("id="), 5000, 1<<20)...)
		var last *clientv3.PutResponse
		for _, value := range values {
			key := fmt.Sprintf("record%03d", len(want))
			var err error
			last, err = client.Put(bounded(t), key, string(value))
			require.NoError(t, err)
			want[key] = value
		}
		backUpTo(t, current, c, bucket, last)
	}
	c.Kill(t, "s1", syscall.SIGKILL)
	c.Wait(t, "s1")
	c.Start(t, "s1")
	requireValues(t, c, want, "after a kill")
	defragment(t, c)
	requireValues(t, c, want, "after a defragmentation")
	snapshot := save(t, c)
	require.Positive(t, rowsWithABase(t, snapshot))
	require.NotContains(t, c.Output(t), "because of a bug")

	restartWith(t, c, "s1", framework.Released)
	requireValues(t, c, want, "after a rollback")
	// The release could fail to encode the values again, so only the current build imports them.
	files := []string{snapshot}
	for _, program := range []string{current, framework.Released(t, "holdfast")} {
		file := filepath.Join(t.TempDir(), "restored.db")
		must(t, program, "backup", "restore", "--from", bucket, "--output", file)
		files = append(files, file)
	}
	for _, file := range files {
		restored := framework.Standalone(t, framework.Options{Before: restoreWith(current, file)})
		requireValues(t, restored, want, "restored from "+file)
	}
}
