package undo

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// member is the name of a cluster's only member.
const member = "s1"

// backUp runs a backup into a new bucket, or a new timeline of one, while work runs.
func (s store) backUp(bucket string, work func(), flags ...string) {
	s.t.Helper()
	cmd := s.with(flags...).command("backup", "run", "--to", bucket, "--flush-interval=100ms", "--takeover-timeout=1s")
	backup := launch.Start(s.t, cmd, timeout)
	backup.Await(s.t, "stored a snapshot")
	work()
	require.NoError(s.t, backup.Signal(syscall.SIGTERM))
	require.Zero(s.t, backup.ExitCode(s.t), backup.Output())
}

// snapshot saves a snapshot, and returns a function that restores the cluster from it.
func (s store) snapshot(c *framework.Cluster) (restore func()) {
	t, path := s.t, filepath.Join(s.t.TempDir(), "snapshot.db")
	t.Helper()
	response, err := s.client.SnapshotWithVersion(s.ctx())
	require.NoError(t, err)
	data, err := io.ReadAll(response.Snapshot)
	require.NoError(t, errors.Join(err, response.Snapshot.Close(), os.WriteFile(path, data, 0o600)))
	return func() {
		c.Kill(t, member, syscall.SIGKILL)
		dir, peer := filepath.Join(c.Data, member), c.PeerURL(member)
		require.NoError(t, os.RemoveAll(dir))
		program := "holdfast"
		if c.Name == "etcd" {
			program = "etcdutl"
		}
		output, err := launch.CombinedOutput(s.ctx(), framework.Program(t, program), "snapshot", "restore", path,
			"--bump-revision=0", // the tests are about revisions that are used again
			"--data-dir", dir, "--name", member, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", member+"="+peer, "--initial-cluster-token", "holdfast-tests")
		require.NoError(t, err, output)
		c.Start(t, member)
		s.revision() // the client reconnects
	}
}
