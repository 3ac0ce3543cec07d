package robustness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// backup is a snapshot, and optionally a continuous backup that runs for the whole trial.
type backup struct {
	// bucket is "" if no continuous backup runs.
	program, bucket string
	// snapshot is a file from before the first write. After its restore, everything that a service
	// remembers is wrong.
	snapshot string
}

func startBackup(t *testing.T, s *system, program string, continuous bool) *backup {
	t.Helper()
	b := &backup{program: program, snapshot: filepath.Join(t.TempDir(), "first.db")}
	require.NoError(t, saveSnapshot(t.Context(), s.ClientAs(t, root, s.Endpoints()[0]), b.snapshot))
	if continuous {
		b.bucket = t.TempDir()
		args := []string{"backup", "run", "--to", b.bucket, "--temp-dir", t.TempDir(), "--flush-interval=1s", "--endpoints", strings.Join(s.front(), ",")}
		cmd := exec.Command(program, append(args, s.rootFlags(t)...)...)
		cmd.SysProcAttr = runner.ChildAttributes()
		launch.Start(t, cmd, recoverTimeout)
	}
	return b
}

// verify replays the whole backup and compares it with the cluster. It waits for the snapshot of a new timeline.
func (b *backup) verify(t *testing.T, s *system) {
	t.Helper()
	if b.bucket == "" {
		return
	}
	args := append([]string{"backup", "verify", "--from", b.bucket, "--endpoints", strings.Join(s.front(), ",")}, s.rootFlags(t)...)
	require.EventuallyWithT(t, func(c *assert.CollectT) { execute(c, b.program, args...) },
		2*recoverTimeout*s.scale, time.Second, "VIOLATION the backup does not match the cluster")
}

func execute(t require.TestingT, program string, args ...string) {
	output, err := launch.CombinedOutput(context.Background(), program, args...)
	require.NoError(t, err, "%s %v: %s", program, args, output)
}

// setData replaces the data directory of a stopped member with a copy of source.
func (s *system) setData(t *testing.T, name, source string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(s.dataDir(name)))
	execute(t, "cp", "-a", source, s.dataDir(name))
}

// restoreData replaces the data directory of a stopped member with a snapshot, for a cluster of the listed members.
func (x *trial) restoreData(t *testing.T, tool, snapshot, name string, listed []string, flags ...string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(x.dataDir(name)))
	execute(t, tool, append([]string{
		"snapshot", "restore", snapshot, "--data-dir", x.dataDir(name), "--name", name,
		"--initial-advertise-peer-urls", x.PeerURL(name), "--initial-cluster", x.initialCluster(listed),
		"--initial-cluster-token", x.clusterToken,
	}, flags...)...)
}

// restore restores all voters from the first snapshot, and leaves the services of one role running. Like
// a supervisor, it restarts those that exit.
func restore(t *testing.T, x *trial, args []string) {
	left := except(x.withRole(t, args[2]), append(x.members(), "nats")...)
	if x.config.on("auth") && !x.ended {
		x.setAuth(t, args[1] == "auth-on")
	}
	x.checkHistory(t)
	x.stop(t, syscall.SIGKILL, except(x.others("nats"), left...)...)
	if args[0] == "new-token" {
		x.clusterToken = fmt.Sprint("restored-", x.rng.Uint32())
	}
	x.listVoters()
	tool := pick(x.rng, []string{x.backup.program, framework.Program(t, "etcdutl")})
	if x.oracle() {
		tool = framework.Program(t, "etcdutl")
	}
	t.Logf("  %s restores; %v keep running", filepath.Base(tool), left)
	for _, name := range x.first {
		// The history check needs every revision, and revisions that are used again are the harder case.
		x.restoreData(t, tool, x.backup.snapshot, name, x.first, "--bump-revision=0")
	}
	for _, name := range x.nonvoters {
		require.NoError(t, os.RemoveAll(x.dataDir(name)))
	}
	x.StartAll(t, x.first...)
	for begun := time.Now(); len(except(left, x.Running()...)) < len(left) && time.Since(begun) < recoverTimeout*x.scale; {
		x.last(t, changePause)
	}
	x.StartAll(t, except(x.services, x.Running()...)...)
	x.authEnabled = x.config.on("auth")
	x.logIn(t)
	x.identify(t, x.first)
	x.startClients(t)
}

// replaceVolume restarts a member on an empty volume or on an older copy of its own. The member may refuse to run,
// but must not mislead clients. With automatic membership it must then recover, and otherwise it is replaced.
func replaceVolume(t *testing.T, x *trial, args []string) {
	n, contents := x.node(t, x.withRole(t, args[1])[0]), t.TempDir()
	if args[0] == "stale" {
		x.stop(t, syscall.SIGKILL, n.name)
		contents = x.copyData(t, []string{n.name})[n.name]
		x.Start(t, n.name)
		x.monitor.observe(recent)
	}
	x.stop(t, syscall.SIGKILL, n.name)
	// Raft can lose a write that only this member and one other have.
	x.progress(t, "without "+n.name, n.name)
	x.monitor.locked(func() { x.monitor.unfit = []string{n.name} })
	x.setData(t, n.name, contents)
	x.Launch(t, n.name)
	x.hold()
	if x.config.on("auto-membership") && !x.config.on("mixed") {
		x.awaitMembers(t)
		x.monitor.locked(func() { x.monitor.unfit = nil })
		return
	}
	x.stop(t, syscall.SIGKILL, n.name)
	x.discard(t, n.name)
	x.gone(t, n)
	x.monitor.locked(func() { x.monitor.unfit = nil })
	x.upgradeForAdd(t, n.name)
	x.again(t, x.rng, n.name)
}
