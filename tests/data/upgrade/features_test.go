package upgrade

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

const rootFlag = "--user=root:secret"

func must(t *testing.T, path string, args ...string) string {
	t.Helper()
	output, err := run(t, path, args...)
	require.NoError(t, err, output)
	return output
}

// runUntil runs a program until the output of check matches want, and then stops it.
func runUntil(t *testing.T, path string, args, check []string, want string) {
	t.Helper()
	process := launch.Start(t, exec.Command(path, args...), time.Minute)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		output, _ := run(t, path, check...)
		require.Regexp(c, want, output)
	}, time.Minute, 5*poll)
	require.NoError(t, process.Signal(syscall.SIGTERM))
	process.ExitCode(t)
}

// backUp has the program copy the cluster into the bucket, with one more write.
func backUp(t *testing.T, program string, c *framework.Cluster, bucket, value string) {
	t.Helper()
	conn := c.Conn(t, c.Endpoints()[0])
	put, err := pb.NewKVClient(conn).Put(asRoot(t, pb.NewAuthClient(conn)), &pb.PutRequest{Key: []byte("backed up"), Value: []byte(value)})
	require.NoError(t, err)
	runUntil(t, program, []string{"backup", "run", rootFlag, "--endpoints", c.Endpoints()[0], "--to", bucket},
		[]string{"backup", "list", "--from", bucket, "--write-out", "json"}, fmt.Sprintf(`"last_revision": ?%d,`, put.GetHeader().GetRevision()))
}

// describe returns the users, roles and keys of a cluster with auth enabled.
func describe(t *testing.T, c *framework.Cluster) (text string) {
	t.Helper()
	for _, command := range []string{"auth status", "user list", "user get alice --detail", "role list", "get key --prefix"} {
		stdout, stderr, err := c.Etcdctl(t, append(strings.Fields(command), rootFlag)...)
		require.NoError(t, err, stderr)
		text += stdout
	}
	return text
}

// A member of the latest release gets an import, users, tokens, an index file and a backup.
func TestAnImportIsUpgradedAndRolledBack(t *testing.T) {
	t.Parallel()
	old, current, bucket := framework.Released(t, "holdfast"), framework.Program(t, "holdfast"), t.TempDir()
	source := framework.Etcd(t, framework.Options{})
	fill(t, source.Client(t))
	c := framework.Standalone(t, framework.Options{Build: framework.Released, Args: []string{"--bcrypt-cost=4"}})
	migrate := func(command ...string) []string {
		return append(append([]string{"migrate"}, command...), "--from", source.Endpoints()[0], "--to", c.Endpoints()[0])
	}
	runUntil(t, old, migrate("run"), migrate("status"), `Phase: +following`)
	must(t, old, migrate("cutover", "--yes")...)
	finished := must(t, old, migrate("status")...)
	phase, _, _ := strings.Cut(finished, "\n")

	client := c.Client(t)
	for i := range 66 { // an index file is written from 64 MiB on
		_, err := client.Put(bounded(t), fmt.Sprint("large", i), strings.Repeat("v", 1<<20))
		require.NoError(t, err)
	}
	addRoot(t, pb.NewAuthClient(c.Conn(t, c.Endpoints()[0])))
	for _, command := range []string{
		"user add alice:pw", "role add reader", "role grant-permission reader read key --prefix", "user grant-role alice reader", "auth enable",
	} {
		_, stderr, err := c.Etcdctl(t, strings.Fields(command)...)
		require.NoError(t, err, stderr)
	}
	token, want := asRoot(t, pb.NewAuthClient(c.Conn(t, c.Endpoints()[0]))), describe(t, c)
	backUp(t, old, c, bucket, "released")
	c.Kill(t, "s1", syscall.SIGTERM)
	c.Wait(t, "s1")
	require.FileExists(t, filepath.Join(c.Data, "s1", "member", "snap", "db.index"))

	c.UseBuild(t, "s1", framework.Program)
	c.Start(t, "s1")
	require.Equal(t, want, describe(t, c))
	kv := pb.NewKVClient(c.Conn(t, c.Endpoints()[0]))
	large, err := kv.Range(token, &pb.RangeRequest{Key: []byte("large"), RangeEnd: []byte("largf"), CountOnly: true})
	require.NoError(t, err)
	require.EqualValues(t, 66, large.GetCount())
	_, err = kv.Range(bounded(t), &pb.RangeRequest{Key: []byte("key1")})
	require.ErrorIs(t, err, rpctypes.ErrGRPCUserEmpty)
	require.Contains(t, must(t, current, migrate("status", "--to-user=root:secret")...), phase)
	require.Eventually(t, func() bool { return strings.Contains(c.Output(t), "database checked") }, time.Minute, poll,
		"only a start from the index file checks the database afterwards")

	// The backup continues its timeline, and both builds restore what both have written.
	backUp(t, current, c, bucket, "current")
	var listed struct{ Ranges []struct{ Timeline int } }
	require.NoError(t, json.Unmarshal([]byte(must(t, current, "backup", "list", "--from", bucket, "--write-out", "json")), &listed))
	require.Len(t, listed.Ranges, 1)
	for _, program := range []string{current, old} {
		must(t, program, "backup", "verify", "--from", bucket)
		file := filepath.Join(t.TempDir(), "restored.db")
		must(t, program, "backup", "restore", "--from", bucket, "--output", file)
		restored := framework.Standalone(t, framework.Options{Before: restoreWith(current, file)})
		require.Equal(t, want, describe(t, restored))
		stdout, stderr, err := restored.Etcdctl(t, rootFlag, "get", "backed up", "--print-value-only")
		require.NoError(t, err, stderr)
		require.Equal(t, "current\n", stdout)
	}
	restartWith(t, c, "s1", framework.Released)
	require.Equal(t, want, describe(t, c), "after a rollback")
}
