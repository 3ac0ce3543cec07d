package operator

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

func countKeys(t *testing.T, client string) int {
	t.Helper()
	kv := pb.NewKVClient(framework.Dial(t, framework.HostPort(t, client)))
	response, err := kv.Range(bounded(t), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}, grpc.WaitForReady(true))
	require.NoError(t, err)
	return len(response.GetKvs())
}

func etcdctl(t *testing.T, client string, args ...string) {
	t.Helper()
	output, err := exec.CommandContext(bounded(t), framework.Program(t, "etcdctl"), append([]string{"--endpoints", client}, args...)...).CombinedOutput()
	require.NoError(t, err, "%s", output)
}

func stop(t *testing.T, p *launch.Process) {
	t.Helper()
	require.NoError(t, p.Signal(syscall.SIGTERM))
	p.ExitCode(t)
}

// The advice of the refusal is followed to its end, onto a freshly formatted volume.
func TestEtcdsDefaultDirectoryIsNotIgnored(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	flags, client := member(t, "m1")
	etcd := start(t, dir, nil, "etcd", flags...)
	put(t, client, "k1")
	etcd.Kill()

	for _, extra := range [][]string{nil, {"--data-dir", "m1.etcd"}} {
		p := start(t, dir, nil, "holdfast", append(extra, flags...)...)
		require.Equal(t, 1, p.ExitCode(t))
		require.Contains(t, p.Output(), "m1.etcd")
		require.Contains(t, p.Output(), "holdfast migrate data-dir --from m1.etcd --data-dir m1.holdfast")
		require.NotContains(t, p.Output(), "--skip-hash-check")
	}
	p := start(t, dir, nil, "holdfast", append(flags, "--data-dir", "m1.etcd/member")...)
	require.Equal(t, 1, p.ExitCode(t))
	require.Contains(t, p.Output(), "set --data-dir to m1.etcd")
	require.NoDirExists(t, filepath.Join(dir, "m1.holdfast"))

	require.NoError(t, os.MkdirAll(filepath.Join(dir, "m1.holdfast", "lost+found"), 0o700))
	p = start(t, dir, nil, "holdfast", "migrate", "data-dir", "--from", "m1.etcd", "--data-dir", "m1.holdfast")
	require.Zero(t, p.ExitCode(t), p.Output())
	start(t, dir, nil, "holdfast", flags...)
	require.Equal(t, 1, countKeys(t, client))
}

// Without --data-dir, etcdutl and etcd both use NAME.etcd.
func TestDefaultDirectoryRestoredByEtcdutl(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	flags, client := member(t, "m1")
	p := start(t, dir, nil, "holdfast", append(flags, "--data-dir", "old")...)
	put(t, client, "k1")
	etcdctl(t, client, "snapshot", "save", filepath.Join(dir, "saved.db"))
	p.Kill()
	p = start(t, dir, nil, "etcdutl", append([]string{"snapshot", "restore", "saved.db", "--name", "m1"}, flags[len(flags)-4:]...)...)
	require.Zero(t, p.ExitCode(t), p.Output())
	for _, key := range []string{"k2", "k3"} { // the first start converts the directory
		p = start(t, dir, nil, "holdfast", flags...)
		put(t, client, key)
		p.Kill()
	}
	start(t, dir, nil, "holdfast", flags...)
	require.Equal(t, 3, countKeys(t, client))
	require.DirExists(t, filepath.Join(dir, "m1.etcd", "member", "wal"))
	require.NoDirExists(t, filepath.Join(dir, "m1.holdfast"))
}

// The old data is in NAME.holdfast, and etcdutl restores into NAME.etcd.
func TestARestoreOfEtcdutlBesideTheDefaultDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	flags, client := member(t, "m1")
	p := start(t, dir, nil, "holdfast", flags...)
	put(t, client, "k1")
	etcdctl(t, client, "snapshot", "save", filepath.Join(dir, "saved.db"))
	put(t, client, "k2")
	stop(t, p)
	restore := append([]string{"snapshot", "restore", "saved.db", "--name", "m1"}, flags[len(flags)-4:]...)
	p = start(t, dir, nil, "etcdutl", restore...)
	require.Zero(t, p.ExitCode(t), p.Output())
	for range 2 { // before and after the conversion
		p = start(t, dir, nil, "holdfast", flags...)
		require.Equal(t, 1, p.ExitCode(t))
		require.Contains(t, p.Output(), "set --data-dir m1.etcd")
		p = start(t, dir, nil, "holdfast", append(flags, "--data-dir", "m1.etcd")...)
		require.Equal(t, 1, countKeys(t, client))
		stop(t, p)
	}
}

func TestServerStartsOnAFreshVolume(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	flags, client := member(t, "m1")
	start(t, dir, nil, "holdfast", append(flags, "--data-dir", dir)...)
	put(t, client, "k")
}

// crashed returns a data directory whose 20 last keys are, some of them, only in the log.
func crashed(t *testing.T) (dir string, flags []string, client string) {
	t.Helper()
	dir = t.TempDir()
	flags, client = member(t, "m1")
	flags = append(flags, "--data-dir", "data")
	p := start(t, dir, nil, "holdfast", flags...)
	for range 50 { // etcd is far from reaching this index
		put(t, client, "a")
	}
	stop(t, p)
	p = start(t, dir, nil, "holdfast", flags...)
	for i := range 20 {
		put(t, client, fmt.Sprint("k", i))
	}
	p.Kill()
	removePlaceholder(t, dir)
	return dir, flags, client
}

// removePlaceholder lets etcd start on the data in dir, as it can on that of an earlier release.
func removePlaceholder(t *testing.T, dir string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "data", "member", "wal")))
}

func TestEtcdWasStartedOnOurDirectory(t *testing.T) {
	t.Parallel()
	dir, flags, client := crashed(t)
	etcd := start(t, dir, nil, "etcd", flags...)
	etcd.Await(t, "set initial cluster version")
	stop(t, etcd)
	p := start(t, dir, nil, "holdfast", flags...)
	require.Equal(t, 20, countKeys(t, client))
	put(t, client, "k")
	p.Await(t, "its WAL is not used and can be deleted")
}

func TestEtcdReplacedOurDatabase(t *testing.T) {
	t.Parallel()
	dir, flags, client := crashed(t)
	database, wal := filepath.Join("data", "member", "snap", "db"), filepath.Join("data", "member", "wal")
	require.NoError(t, os.Remove(filepath.Join(dir, database)))
	etcd := start(t, dir, nil, "etcd", flags...)
	put(t, client, "from etcd")
	stop(t, etcd)

	p := start(t, dir, nil, "holdfast", flags...)
	require.Equal(t, 1, p.ExitCode(t))
	require.Contains(t, p.Output(), fmt.Sprintf("move %s and %s out of it", wal, database))
	require.NoError(t, errors.Join(os.RemoveAll(filepath.Join(dir, wal)), os.Remove(filepath.Join(dir, database))))
	start(t, dir, nil, "holdfast", flags...)
	require.Equal(t, 20, countKeys(t, client))
}

// A restored directory has applied so few entries that etcd soon writes to its database.
func TestEtcdWroteToOurDatabase(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	flags, client := member(t, "m1")
	p := start(t, dir, nil, "holdfast", flags...)
	put(t, client, "k")
	etcdctl(t, client, "snapshot", "save", filepath.Join(dir, "saved.db"))
	p.Kill()
	flags = append(flags, "--data-dir", "data")
	p = start(t, dir, nil, "holdfast", append([]string{"snapshot", "restore", "saved.db", "--name", "m1"}, flags[len(flags)-6:]...)...)
	require.Zero(t, p.ExitCode(t), p.Output())
	removePlaceholder(t, dir)
	etcd := start(t, dir, nil, "etcd", flags...)
	put(t, client, "from etcd")
	stop(t, etcd)

	p = start(t, dir, nil, "holdfast", flags...)
	require.Equal(t, 1, p.ExitCode(t))
	require.Contains(t, p.Output(), "may have written to its database")
	require.Contains(t, p.Output(), "LOSES the newest writes")
}
