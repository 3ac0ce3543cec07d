package upgrade

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/relay"
)

// lastWithoutTickets is 0.8. Later releases write tickets into log entries, and the file member/restored-log.
func lastWithoutTickets() framework.Release { return framework.Releases()[7] }

func releasesWithTickets() []framework.Release { return framework.Releases()[8:] }

// The directories in the archives of those releases. Each has the data of a member s1.
const (
	// earlyDir is from a leader of three far members. A follower has acknowledged its last entry, which has a ticket
	// and which the leader has not committed.
	earlyDir = "early"
	// restoredDir was restored from the snapshot with --wal-dir, and has never been started.
	restoredDir = "restored"
)

// recordEarlyCommit writes earlyDir, and returns the last value of its key that was acknowledged.
func recordEarlyCommit(t *testing.T, release framework.Release, dir string) (acknowledged string) {
	const roundTrip = 200 * time.Millisecond
	options, network := harness.Relayed(t)
	options.Build = release.Program
	for _, name := range []string{"s1", "s2", "s3"} {
		network.Inject(relay.Fault{To: name, Distance: roundTrip / 2})
	}
	c := framework.StandaloneCluster(t, options)
	harness.MoveLeader(t, c, "s1")
	follower, writes := c.ClientAt(t, c.ClientURL("s2")), 0
	harness.Await(t, func(ctx context.Context) error {
		writes++
		acknowledged = strconv.Itoa(writes)
		began := time.Now()
		_, err := follower.Put(ctx, "early", acknowledged)
		if took := time.Since(began); err == nil && took > roundTrip*5/4 {
			return fmt.Errorf("a write took %v, so the follower has not answered it", took)
		}
		return err
	})
	for _, name := range c.Processes() { // s1 is first, while the followers' acknowledgements are on their way
		c.Kill(t, name, syscall.SIGKILL)
		c.Wait(t, name)
	}
	leader := os.DirFS(filepath.Join(c.Data, "s1"))
	require.NoError(t, os.CopyFS(filepath.Join(dir, earlyDir, "s1"), leader))

	control := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(control, "s1"), leader))
	require.Equal(t, strconv.Itoa(writes-1), forcedValue(t, control, lastWithoutTickets().Program),
		"only its ticket may keep the last write: record again")
	return acknowledged
}

// forcedValue makes a cluster of the member in a copy of earlyDir, and returns the value of its key.
func forcedValue(t *testing.T, data string, build func(testing.TB, string) string) string {
	t.Helper()
	c := framework.Standalone(t, framework.Options{Build: build, Data: data, Args: []string{"--force-new-cluster"}})
	got, err := c.Client(t).Get(bounded(t), "early")
	require.NoError(t, err)
	require.Len(t, got.Kvs, 1)
	return string(got.Kvs[0].Value)
}

// recordRestore writes restoredDir from the archive's snapshot.
func recordRestore(t *testing.T, release framework.Release, dir string) {
	data := filepath.Join(dir, restoredDir, "s1")
	must(t, release.Program(t, "holdfast"), "snapshot", "restore", filepath.Join(dir, "snapshot.db"),
		"--name=s1", "--initial-cluster=s1=http://127.0.0.1:1", "--initial-advertise-peer-urls=http://127.0.0.1:1",
		"--data-dir", data, "--wal-dir", filepath.Join(dir, restoredDir, "log"))
}

func storedLogsOpen(t *testing.T, dir string, want stored) {
	require.Equal(t, want.Early, forcedValue(t, filepath.Join(dir, earlyDir), framework.Program))

	data := filepath.Join(dir, restoredDir)
	require.FileExists(t, filepath.Join(data, "s1", "member", "restored-log"))
	c := framework.Standalone(t, framework.Options{Data: data, Args: []string{"--wal-dir", filepath.Join(data, "log")}})
	require.Equal(t, want.Saved, read(t, c, want.Compacted))
}
