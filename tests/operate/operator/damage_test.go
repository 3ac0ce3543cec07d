package operator

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// zeroSectors zeroes the first sector of each page of a database that holds text.
func zeroSectors(t *testing.T, path, text string) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Contains(data, []byte(text)))
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	for at, size := 0, os.Getpagesize(); at < len(data); at += size {
		if bytes.Contains(data[at:min(at+size, len(data))], []byte(text)) {
			_, err := f.WriteAt(make([]byte, 512), int64(at))
			require.NoError(t, err)
		}
	}
}

func httpBody(t *testing.T, url string) string {
	t.Helper()
	_, body := framework.Get(t, url)
	return body
}

func TestABadSectorStaysOnTheLeader(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		data := t.TempDir()
		c := framework.StandaloneCluster(t, framework.Options{
			Data: data, Args: []string{"--snapshot-count", "10", "--snapshot-catchup-entries", "5"},
		})
		metrics := func(name string) string { return httpBody(t, c.ClientURL(name)+"/metrics") }
		leads := func(name string) bool { return strings.Contains(metrics(name), "\netcd_server_is_leader 1\n") }
		names := c.Processes()
		follower := names[slices.IndexFunc(names, func(name string) bool { return !leads(name) })]
		c.Kill(t, follower, syscall.SIGKILL)
		leader := c.Running()[slices.IndexFunc(c.Running(), leads)]

		client := c.ClientAt(t, c.ClientURL(leader))
		for i := range 40 {
			_, err := client.Put(bounded(t), fmt.Sprint("k", i), strings.Repeat(fmt.Sprintf("value %d ", i), 60))
			require.NoError(t, err)
		}
		require.Eventually(t, func() bool {
			var begins int
			_, rest, _ := strings.Cut(metrics(leader), "\nholdfast_raft_log_begins_index ")
			_, err := fmt.Sscan(rest, &begins)
			return err == nil && begins > 30
		}, timeout, poll, "the follower will need a snapshot")
		zeroSectors(t, filepath.Join(data, leader, "member", "snap", "db"), "value 10 value 10 ")

		c.Start(t, follower)
		// The snapshot must find the damage. A read that found it first would fail.
		require.Eventually(t, func() bool { return !leads(leader) && slices.ContainsFunc(names, leads) }, timeout, poll,
			"another member leads")
		require.Equal(t, 40, countKeys(t, c.ClientURL(follower)))
		require.Equal(t, 40, countKeys(t, c.ClientURL(leader)), "another member answers its reads")
		require.False(t, leads(leader))
		require.Contains(t, metrics(leader), "\nholdfast_store_damaged 1\n")
		for _, path := range []string{"/health", "/readyz"} {
			require.Contains(t, httpBody(t, c.ClientURL(leader)+path), "the database is damaged")
		}
		require.Contains(t, c.Output(t), "remove this member from the cluster")

		saved := filepath.Join(t.TempDir(), "saved.db")
		err := harness.SaveSnapshot(bounded(t), c.Conn(t, c.ClientURL(leader)), saved)
		require.ErrorContains(t, err, "the database is damaged")
		require.NoError(t, harness.SaveSnapshot(bounded(t), c.Conn(t, c.ClientURL(follower)), saved))
	})
}
