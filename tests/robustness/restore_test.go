package robustness

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/framework"
)

// backup is a continuous backup that runs for the whole trial.
type backup struct {
	program, bucket string
	connect         []string
	// snapshot is a file from before the first write. After its restore, everything that a service
	// remembers is wrong.
	snapshot string
}

func startBackup(t *testing.T, s *system, program string) *backup {
	t.Helper()
	b := &backup{
		program: program, bucket: t.TempDir(), snapshot: filepath.Join(t.TempDir(), "first.db"),
		connect: append(s.TLSFlags(t, root), "--endpoints", strings.Join(s.Endpoints(), ",")),
	}
	stream, err := s.ClientAs(t, root, s.Endpoints()[0]).SnapshotWithVersion(t.Context())
	require.NoError(t, err)
	defer stream.Snapshot.Close()
	data, err := io.ReadAll(stream.Snapshot)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(b.snapshot, data, 0o600))

	var output strings.Builder
	args := append([]string{"backup", "run", "--to", b.bucket, "--temp-dir", t.TempDir(), "--flush-interval=1s"}, b.connect...)
	process := runner.New(runner.Layout{Tiers: [][]runner.Process{{{Name: "backup", Path: program, Args: args, Dir: b.bucket}}}},
		runner.Options{Output: &output})
	require.NoError(t, process.Start(t.Context()))
	t.Cleanup(func() {
		_ = process.Stop(t.Context()) // the context has ended, so this kills it
		if t.Failed() {
			t.Log(output.String())
		}
	})
	return b
}

// verify replays the whole backup and compares it with the cluster. It waits for the snapshot of a new timeline.
func (b *backup) verify(t *testing.T) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		execute(c, b.program, append([]string{"backup", "verify", "--from", b.bucket}, b.connect...)...)
	}, 2*recoverTimeout, time.Second, "VIOLATION the backup does not match the cluster")
}

func execute(t require.TestingT, program string, args ...string) {
	output, err := exec.Command(program, args...).CombinedOutput()
	require.NoError(t, err, "%s %v: %s", program, args, output)
}

// setData replaces the contents of a member's data directory, which may be a mount point.
func (s *system) setData(t *testing.T, name, source string) {
	t.Helper()
	dir := filepath.Join(s.Data, name)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, entry := range entries {
		require.NoError(t, os.RemoveAll(filepath.Join(dir, entry.Name())))
	}
	execute(t, "cp", "-a", source+"/.", dir)
}

// restore restores all members from a snapshot in which auth is enabled, and leaves the services of one
// role running. Like a supervisor, it restarts those that exit.
func restore(t *testing.T, x *trial, args []string) {
	left := except(x.withRole(t, args[2]), append(x.names(), "nats")...)
	x.setAuth(t, args[1] == "auth-on")
	x.checkHistory(t)
	x.outage.end(t, syscall.SIGKILL, except(x.others("nats"), left...)...)
	newToken := fmt.Sprint("restored-", x.rng.Uint32())
	tool := pick(x.rng, []string{x.backup.program, framework.Program(t, "etcdutl")})
	if x.oracle() {
		tool = framework.Program(t, "etcdutl")
	}
	t.Logf("  %s restores; %v keep running", filepath.Base(tool), left)
	for _, name := range x.first {
		var token string
		x.Redefine(name, func(p *runner.Process) {
			p.Args = slices.Clone(p.Args)
			at := slices.Index(p.Args, "--initial-cluster-token") + 1
			if args[0] == "new-token" {
				p.Args[at] = newToken
			}
			token = p.Args[at]
		})
		dir := filepath.Join(t.TempDir(), name)
		execute(t, tool, "snapshot", "restore", x.backup.snapshot, "--data-dir", dir, "--name", name,
			"--initial-advertise-peer-urls", x.PeerURL(name), "--initial-cluster", x.initialCluster(x.first), "--initial-cluster-token", token)
		x.setData(t, name, dir)
	}
	x.StartAll(t, x.first...)
	for begun := time.Now(); len(except(left, x.Running()...)) < len(left) && time.Since(begun) < recoverTimeout; {
		x.last(t, changePause)
	}
	x.StartAll(t, except(x.Processes(), x.Running()...)...)
	x.describe(t, x.first)
	x.authEnabled = true
	x.startClients(t)
}

// replaceVolume restarts a member on an empty volume or on an older copy of its own. The member may
// refuse to run, but must not mislead clients. It is then replaced as the manual says.
func replaceVolume(t *testing.T, x *trial, args []string) {
	n, contents := x.node(t, x.withRole(t, args[1])[0]), t.TempDir()
	if args[0] == "stale" {
		x.outage.end(t, syscall.SIGKILL, n.name)
		execute(t, "cp", "-a", filepath.Join(x.Data, n.name)+"/.", contents)
		x.Start(t, n.name)
		x.monitor.observe(recent)
	}
	x.outage.end(t, syscall.SIGKILL, n.name)
	// Raft can lose a write that only this member and one other have.
	x.progress(t, "without "+n.name, n.name)
	x.monitor.locked(func() { x.monitor.unfit = n.name })
	x.setData(t, n.name, contents)
	x.Launch(t, n.name)
	x.hold()
	x.outage.end(t, syscall.SIGKILL, n.name)
	x.change(t, x.rng, removing(n.id))
	x.gone(t, n)
	x.monitor.locked(func() { x.monitor.unfit = "" })
	x.again(t, x.rng, n.name)
}
