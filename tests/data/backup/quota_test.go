package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const largeValueBytes = 500_000

func rewriteLargeKey(t *testing.T, client *clientv3.Client) (revision int64) {
	t.Helper()
	for i := range 8 {
		revision = put(t, client, "large", strings.Repeat(fmt.Sprint(i), largeValueBytes))
	}
	return revision
}

// etcd counts free pages against its quota, and the backup does not see a defragmentation.
func TestRestoreDropsTheFreePagesOfASnapshot(t *testing.T) {
	t.Parallel()
	m, bucket := startMember(t, true), t.TempDir()
	compacted := rewriteLargeKey(t, m.client)
	ok(m.client.Compact(bounded(t), compacted, clientv3.WithCompactPhysical()))(t)
	backup := startBackup(t, m.Cluster, bucket)
	backup.catchUp(t)
	ok(m.client.Defragment(bounded(t), m.Endpoints()[0]))(t)
	last := put(t, m.client, "small", "")
	backup.stop(t)

	for _, revision := range []int64{compacted, last} {
		file := restore(t, bucket, atRevision(revision))
		require.Less(t, ok(os.Stat(file))(t).Size(), int64(3*largeValueBytes))
		require.Equal(t, revision, fileState(t, file).Revision)
	}
}

func TestRestoreCompactsOnRequest(t *testing.T) {
	t.Parallel()
	m, bucket := startMember(t, false), t.TempDir()
	backup := startBackup(t, m.Cluster, bucket)
	backup.catchUp(t)
	put(t, m.client, "deleted", "")
	rewriteLargeKey(t, m.client)
	ok(m.client.Delete(bounded(t), "deleted"))(t)
	backup.stop(t)
	want := liveState(t, m.client)

	out := ok(command(bounded(t), t, "restore", "--from", bucket, "--output", filepath.Join(t.TempDir(), "db")).CombinedOutput())(t)
	require.NotContains(t, string(out), "--compact")
	require.Contains(t, fails(t, "restore", "--from", bucket, "--compact", "--prefix=a", endpoints(m.Cluster)), "--compact needs --output")

	file := restore(t, bucket, "--compact")
	require.Less(t, ok(os.Stat(file))(t).Size(), int64(3*largeValueBytes))
	m.replace(t, file)
	require.Equal(t, want, liveState(t, m.client))
	_, err := m.client.Get(bounded(t), "large", clientv3.WithRev(want.Revision-1))
	require.ErrorContains(t, err, "compacted")
}
