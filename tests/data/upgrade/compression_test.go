package upgrade

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

const compressFlag = "--compress-values"

func restartWithFlag(t *testing.T, c *framework.Cluster, name, flag string) {
	t.Helper()
	c.Kill(t, name, syscall.SIGKILL)
	c.Wait(t, name)
	c.UseBuild(t, name, framework.Program)
	c.Redefine(name, func(p *runner.Process) { p.Args = append(p.Args, flag) })
	c.Start(t, name)
}

// awaitStatus waits until `holdfast status` matches want.
func awaitStatus(t *testing.T, c *framework.Cluster, want string) {
	t.Helper()
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		output, _ := run(t, framework.Program(t, "holdfast"), "status", "--endpoints", c.Endpoints()[0])
		require.Regexp(collect, want, strings.Join(strings.Fields(output), " "))
	}, time.Minute, 5*poll)
}

// defragment defragments every member and returns the largest database size.
func defragment(t *testing.T, c *framework.Cluster) (size int64) {
	t.Helper()
	client := c.Client(t)
	for _, endpoint := range c.Endpoints() {
		_, err := client.Defragment(bounded(t), endpoint)
		require.NoError(t, err)
		status, err := client.Status(bounded(t), endpoint)
		require.NoError(t, err)
		size = max(size, status.DbSizeInUse)
	}
	return size
}

// compressed returns a member whose history is compressed, and the compact revision.
func compressed(t *testing.T) (c *framework.Cluster, compacted int64) {
	t.Helper()
	c = framework.Standalone(t, framework.Options{Args: []string{compressFlag, "--bcrypt-cost=4"}})
	awaitStatus(t, c, "Compression stores")
	return c, fill(t, c.Client(t))
}

// A cluster of the latest release is upgraded with the flag, converted, and converted back.
func TestCompressionInARunningCluster(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{Build: framework.Released})
	compacted := fill(t, c.Client(t))
	want, plainSize := read(t, c, compacted), defragment(t, c)

	restartWithFlag(t, c, "s1", compressFlag)
	restartWithFlag(t, c, "s2", compressFlag)
	require.Greater(t, defragment(t, c), plainSize/2, "one member does not have the flag")
	restartWithFlag(t, c, "s3", compressFlag)
	allCompress := func() bool { return strings.Count(c.Output(t), "values are compressed") >= 3 }
	require.Eventually(t, allCompress, time.Minute, poll)
	require.Less(t, defragment(t, c), plainSize/5)
	require.Equal(t, want, read(t, c, compacted))
	awaitStatus(t, c, `Compression stores \S+ kB in \S+ kB \(ratio [1-9]`)

	for _, name := range c.Processes() {
		restartWithFlag(t, c, name, compressFlag+"=false")
	}
	require.Equal(t, want, read(t, c, compacted))
	require.Greater(t, defragment(t, c), plainSize/2)
	require.Equal(t, want, read(t, c, compacted))
}

func TestStatusEstimatesTheGainOfCompression(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{Args: []string{"--quota-backend-bytes=1000000"}})
	fill(t, c.Client(t))
	awaitStatus(t, c, `--compress-values would shrink the \d+ kB in use to about \d\d?(\.\d+)? kB`)
}

func TestCompressedDataIsRefusedByEtcd(t *testing.T) {
	t.Parallel()
	c, _ := compressed(t)
	snapshot := save(t, c)

	// etcdutl copies the rows without reading them.
	etcd := framework.Etcd(t, framework.Options{})
	name := etcd.Processes()[0]
	etcd.Kill(t, name, syscall.SIGKILL)
	etcd.Wait(t, name)
	dir := filepath.Join(t.TempDir(), "etcd")
	must(t, framework.Program(t, "etcdutl"), "snapshot", "restore", snapshot, "--data-dir", dir)
	code, stderr := etcd.Exits(t, name, "--data-dir", dir)
	require.NotZero(t, code)
	require.Contains(t, stderr, "failed to unmarshal mvccpb.KeyValue")
}

func TestCompressedSnapshotRestoresAndExports(t *testing.T) {
	t.Parallel()
	c, compacted := compressed(t)
	current, exported := framework.Program(t, "holdfast"), filepath.Join(t.TempDir(), "exported.db")
	want, snapshot := read(t, c, compacted), save(t, c)

	restored := framework.Standalone(t, framework.Options{Before: restoreWith(current, snapshot)})
	require.Equal(t, want, read(t, restored, compacted))
	awaitStatus(t, restored, "Compression stores .* The flag is off")

	must(t, current, "snapshot", "export", snapshot, "--output", exported)
	output, err := run(t, current, "snapshot", "export", snapshot, "--output", exported)
	require.Error(t, err)
	require.Contains(t, output, "exists")
	output, err = run(t, current, "snapshot", "export", snapshot, "--output", "-")
	require.Error(t, err)
	require.Contains(t, output, "cannot write to standard output")
	etcd := framework.Etcd(t, framework.Options{Before: restoreWith(framework.Program(t, "etcdutl"), exported)})
	require.Equal(t, want, read(t, etcd, compacted), "with etcd's HashKV")
}

// putSiblings writes similar values that do not shrink alone, so that each is stored as a difference from the first.
func putSiblings(t *testing.T, client *clientv3.Client) (last *clientv3.PutResponse) {
	t.Helper()
	var shared strings.Builder
	for i := range 200 {
		fmt.Fprintf(&shared, "%x", uint32(i)*2654435761)
	}
	for i := range 20 {
		var err error
		last, err = client.Put(bounded(t), fmt.Sprint("sibling", i%10), fmt.Sprint(shared.String(), "secret", i, "!"))
		require.NoError(t, err)
	}
	return last
}

// Each value depends on the first, which is compacted.
func TestBackupAndMigrationOfCompressedValues(t *testing.T) {
	t.Parallel()
	c, _ := compressed(t)
	current, client, bucket := framework.Program(t, "holdfast"), c.Client(t), t.TempDir()
	last := putSiblings(t, client)
	siblings := func(c *framework.Cluster) string {
		stdout, stderr, err := c.Etcdctl(t, "get", "sibling", "--prefix", "--consistency=s") // the migration stops
		require.NoError(t, err, stderr)
		return stdout
	}
	want := siblings(c)
	runUntil(t, current, []string{"backup", "run", "--endpoints", c.Endpoints()[0], "--to", bucket},
		[]string{"backup", "list", "--from", bucket, "--write-out", "json"}, fmt.Sprintf(`"last_revision": ?%d,`, last.Header.Revision))
	must(t, current, "backup", "verify", "--from", bucket)
	file := filepath.Join(t.TempDir(), "restored.db")
	must(t, current, "backup", "restore", "--from", bucket, "--compact", "--output", file)
	require.Equal(t, want, siblings(framework.Standalone(t, framework.Options{Before: restoreWith(current, file)})))

	_, err := client.Compact(bounded(t), last.Header.Revision, clientv3.WithCompactPhysical())
	require.NoError(t, err)
	target := framework.Standalone(t, framework.Options{Args: []string{compressFlag}})
	migrate := func(command string) []string {
		return []string{"migrate", command, "--from", c.Endpoints()[0], "--to", target.Endpoints()[0]}
	}
	runUntil(t, current, migrate("run"), migrate("status"), `(?s)Phase: +following.*Lag: +0 revisions`)
	require.Equal(t, want, siblings(target))

	database := func() string {
		data, err := os.ReadFile(filepath.Join(c.Data, "s1", "member", "snap", "db"))
		require.NoError(t, err)
		return string(data)
	}
	require.True(t, strings.Contains(database(), "secret0!"), "the base") //nolint:testifylint // too long to print
	defragment(t, c)
	require.False(t, strings.Contains(database(), "secret0!")) //nolint:testifylint // too long to print

	_, err = pb.NewKVClient(c.Conn(t, c.Endpoints()[0])).DeleteRange(bounded(t), &pb.DeleteRangeRequest{Key: []byte("sibling"), RangeEnd: []byte("siblinh")})
	require.NoError(t, err)
	must(t, current, "backup", "restore", "--from", bucket, "--prefix", "sibling", "--endpoints", c.Endpoints()[0])
	require.Equal(t, want, siblings(c))
}

// requireCompressed checks that the files that match pattern exist, and that none has a long value of fill as it was written.
func requireCompressed(t *testing.T, pattern ...string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(pattern...))
	require.NoError(t, err)
	require.NotEmpty(t, files, pattern)
	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		require.False(t, bytes.Contains(data, bytes.Repeat([]byte("v"), 3000)), file)
	}
}

// The latest release writes a database, a log, a snapshot and a backup with compression, and is killed.
func TestCompressedDataOfTheRelease(t *testing.T) {
	t.Parallel()
	old, current, bucket := framework.Released(t, "holdfast"), framework.Program(t, "holdfast"), t.TempDir()
	c := framework.Standalone(t, framework.Options{Build: framework.Released, Args: []string{compressFlag}})
	awaitStatus(t, c, "Compression stores")
	client, dir := c.Client(t), filepath.Join(c.Data, "s1")
	compacted := fill(t, client)
	backUpTo(t, old, c, bucket, putSiblings(t, client)) // in the backup's snapshot
	backUpTo(t, old, c, bucket, putSiblings(t, client)) // in a segment
	snapshot, backedUp := save(t, c), read(t, c, compacted)
	_, err := client.Put(bounded(t), "last", strings.Repeat("v", 10_000)) // only in the log: the database commits later
	require.NoError(t, err)
	want := read(t, c, compacted)
	c.Kill(t, "s1", syscall.SIGKILL)
	c.Wait(t, "s1")
	requireCompressed(t, dir, "member", "snap", "db")
	requireCompressed(t, dir, "member", "log", "*.log")
	requireCompressed(t, snapshot)
	require.Equal(t, must(t, old, "log", "dump", "--data-dir", dir), must(t, current, "log", "dump", "--data-dir", dir))

	c.UseBuild(t, "s1", framework.Program)
	c.Start(t, "s1")
	require.Equal(t, want, read(t, c, compacted))
	restore := func(program string) (file string) {
		must(t, program, "backup", "verify", "--from", bucket)
		file = filepath.Join(t.TempDir(), "restored.db")
		must(t, program, "backup", "restore", "--from", bucket, "--output", file)
		return file
	}
	open := func(file string) contents {
		return read(t, framework.Standalone(t, framework.Options{Before: restoreWith(current, file)}), compacted)
	}
	require.Equal(t, backedUp, open(snapshot))
	require.Equal(t, backedUp, open(restore(current)))

	// The release reads what the current build has added to its backup and its data directory.
	backUpTo(t, current, c, bucket, putSiblings(t, c.Client(t)))
	want = read(t, c, compacted)
	require.Equal(t, want, open(restore(old)))
	restartWith(t, c, "s1", framework.Released)
	require.Equal(t, want, read(t, c, compacted), "after a rollback")
}
