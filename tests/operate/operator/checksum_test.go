package operator

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const (
	rightValue = "balance=1000"
	wrongValue = "balance=9000"
)

// padding gives a value pages of its own, which later commits do not move.
func padding() string { return strings.Repeat(" ", 5000) }

// withBalance returns a sole member that has committed rightValue, and the path of its database.
func withBalance(t *testing.T) (*framework.Cluster, string) {
	t.Helper()
	c := framework.Standalone(t, framework.Options{})
	_, err := c.Client(t).Put(bounded(t), "account", rightValue+padding())
	require.NoError(t, err)
	saved := filepath.Join(t.TempDir(), "db")
	require.NoError(t, harness.SaveSnapshot(bounded(t), c.Conn(t, c.ClientURL("s1")), saved)) // commits
	return c, filepath.Join(c.Data, "s1", "member", "snap", "db")
}

// changeBalance overwrites each copy of rightValue in a file, in place.
func changeBalance(t *testing.T, path string) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Contains(data, []byte(rightValue)))
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer file.Close()
	for at := len(data); bytes.Contains(data[:at], []byte(rightValue)); {
		at = bytes.LastIndex(data[:at], []byte(rightValue))
		_, err = file.WriteAt([]byte(wrongValue), int64(at))
		require.NoError(t, err)
	}
}

func defragmentOffline(t *testing.T, c *framework.Cluster) {
	t.Helper()
	dir := filepath.Join(c.Data, "s1")
	output, err := launch.CombinedOutput(bounded(t), framework.Program(t, "etcdutl"), "defrag", "--data-dir", dir)
	require.NoError(t, err, "%s", output)
}

func TestAnOfflineDefragmentationIsNoDamage(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, database := withBalance(t)
		c.Kill(t, "s1", syscall.SIGTERM)
		c.Wait(t, "s1")
		defragmentOffline(t, c)
		output, code := holdfast(t, nil, "snapshot", "status", database)
		require.Zero(t, code, output)
		c.Start(t, "s1")
		got, err := c.Client(t).Get(bounded(t), "account")
		require.NoError(t, err)
		require.Equal(t, rightValue+padding(), string(got.Kvs[0].Value))
	})
}

func TestAValueThatChangedWhileStoppedIsNotServed(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"stopped", "killed", "defragmented by etcdutl"} {
		sim.Run(t, kind, func(t *testing.T) {
			c, database := withBalance(t)
			signal := syscall.SIGTERM
			if kind == "killed" {
				signal = syscall.SIGKILL
			}
			c.Kill(t, "s1", signal)
			c.Wait(t, "s1")
			if kind == "defragmented by etcdutl" {
				defragmentOffline(t, c)
			}
			changeBalance(t, database)

			restore := []string{"snapshot", "restore", database, "--skip-hash-check", "--data-dir", filepath.Join(t.TempDir(), "new")}
			for _, args := range [][]string{{"snapshot", "status", database}, restore} {
				output, code := holdfast(t, nil, args...)
				require.NotZero(t, code, output)
				require.Contains(t, output, database+".accept")
			}
			for _, flags := range [][]string{nil, {"--force-new-cluster"}} {
				code, output := c.Exits(t, "s1", flags...)
				require.Equal(t, 2, code, output)
				require.Contains(t, output, database+".accept")
			}

			require.NoError(t, os.WriteFile(database+".accept", nil, 0o600))
			output, code := holdfast(t, nil, restore...)
			require.Zero(t, code, output)
			c.Start(t, "s1")
			got, err := c.Client(t).Get(bounded(t), "account")
			require.NoError(t, err)
			require.Equal(t, wrongValue+padding(), string(got.Kvs[0].Value))
			require.NoFileExists(t, database+".accept")
		})
	}
}

func TestTheScrubFindsAChangedValueThatNoOneReads(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, database := withBalance(t)
		url := c.ClientURL("s1")
		require.EventuallyWithT(t, func(collect *assert.CollectT) { // the services announce their health periodically
			output, _ := holdfast(t, nil, "status", "--endpoints", url)
			assert.Regexp(collect, `VERIFIED +HEALTH\ns1 .* \d+s ago +healthy`, output)
		}, timeout, poll)
		output, _ := holdfast(t, nil, "status", "--endpoints", url, "-w", "json")
		var overview struct {
			Processes []struct {
				Verified time.Time `json:"verified"`
			} `json:"processes"`
		}
		require.NoError(t, json.NewDecoder(strings.NewReader(output)).Decode(&overview))
		require.WithinDuration(t, time.Now(), overview.Processes[0].Verified, timeout)
		require.Regexp(t, `\nholdfast_store_verified_timestamp_seconds [1-9]`, httpBody(t, url+"/metrics"))

		changeBalance(t, database)
		require.Eventually(t, func() bool { return strings.Contains(httpBody(t, url+"/health"), "the database is damaged") },
			timeout, poll)
		for _, options := range [][]clientv3.OpOption{nil, {clientv3.WithSerializable()}} {
			_, err := c.Client(t).Get(bounded(t), "account", options...)
			require.Equal(t, codes.DataLoss, status.Code(err), "%v", err)
		}
	})
}
