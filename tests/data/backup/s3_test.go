package backup

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// The permissions that the manual lists, limited to the cluster's prefix.
const (
	mayList   = "s3:ListBucket prod/a/"
	mayGet    = "s3:GetObject prod/a/"
	mayPut    = "s3:PutObject prod/a/"
	mayDelete = "s3:DeleteObject prod/a/"
)

func TestTheDocumentedPermissionsSuffice(t *testing.T) {
	t.Parallel()
	for retention, policy := range map[string][]string{
		"0": {mayList, mayGet, mayPut}, "1s": {mayList, mayGet, mayPut, mayDelete},
	} {
		t.Run("retention="+retention, func(t *testing.T) {
			t.Parallel()
			c, store := framework.Standalone(t, framework.Options{}), newS3(t)
			store.allow(policy...)
			store.leaveProbe(t)
			backup := startBackup(t, c, store.url, "--retention="+retention, "--snapshot-interval=200ms")
			backup.snapshot(t)
			if retention != "0" {
				backup.awaitLog(t, "deleted expired objects")
			}
			put(t, c.Client(t), "key", "value")
			backup.catchUp(t)
			require.Zero(t, backup.metric("errors_total"), backup.Output())
			backup.stop(t)
			require.NotRegexp(t, `(?i)error`, backup.Output())
			require.Equal(t, 1, strings.Count(backup.Output(), "s3:AbortMultipartUpload"))

			store.allow(mayList, mayGet)
			require.Equal(t, liveState(t, c.Client(t)), fileState(t, restore(t, store.url)))
			succeeds(t, "verify", "--from", store.url, endpoints(c))
		})
	}
}

func TestAMissingPermissionIsNamed(t *testing.T) {
	t.Parallel()
	c, store := framework.Standalone(t, framework.Options{}), newS3(t)
	for missing, policy := range map[string][]string{
		"s3:ListBucket": {mayGet, mayPut}, "s3:GetObject": {mayList, mayPut}, "s3:PutObject": {mayList, mayGet},
	} {
		store.allow(policy...)
		require.Contains(t, fails(t, "run", "--to", store.url, endpoints(c)), missing+" was denied")
	}

	store.allow(mayList, mayPut, mayGet+"segments/", mayGet+"unfinished/")
	backup := startBackup(t, c, store.url)
	backup.await(t, "it reported that its snapshot cannot be read", func() bool {
		code, body := backup.get("/health")
		return code == http.StatusServiceUnavailable && strings.Contains(string(body), ".snap: s3:GetObject was denied")
	})
	require.Contains(t, refusedRestore(t, store.url), "s3:GetObject was denied")
	store.allow(mayList, mayPut, mayGet)
	backup.await(t, "it recovered", func() bool {
		code, _ := backup.get("/health")
		return code == http.StatusOK
	})
}

func TestRetentionInAVersionedBucket(t *testing.T) {
	t.Parallel()
	c, store := framework.Standalone(t, framework.Options{}), newS3(t)
	store.versioned.Store(true)
	backup := startBackup(t, c, store.url, "--retention=100ms", "--snapshot-interval=100ms")
	backup.await(t, "it pruned twice", func() bool { return strings.Count(backup.Output(), "objects noncurrent") >= 2 })
	require.NotContains(t, backup.Output(), "deleted expired objects")
	require.Equal(t, 1, strings.Count(backup.Output(), "retention frees no space"))
	require.Regexp(t, `prod/a/.*NoncurrentVersionExpiration`, backup.Output())
}

func TestAnUploadFailsWithStatus200(t *testing.T) {
	t.Parallel()
	c, store := framework.Standalone(t, framework.Options{}), newS3(t)
	client, value := c.Client(t), make([]byte, 1<<20)
	for i := range 17 { // enough for two parts
		ok(rand.Read(value))(t)
		put(t, client, fmt.Sprint(i), string(value))
	}
	store.failedCompletions.Store(5) // more than the library retries
	backup := startBackup(t, c, store.url)
	backup.stop(t)
	require.Contains(t, backup.Output(), "InternalError")
	succeeds(t, "verify", "--from", store.url, endpoints(c))
}
