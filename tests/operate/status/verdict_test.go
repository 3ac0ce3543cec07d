package status

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// works matches the finding that clients notice no problem.
// Below a worse verdict it is stillWorks.
const (
	works      = `^ok: Reads, writes, watches and leases work$`
	stillWorks = `^note: Reads, writes, watches and leases work$`
)

// awaitVerdict waits until the output of `holdfast status` matches all patterns and it exits with the code.
func awaitVerdict(t *testing.T, endpoint string, code int, patterns ...string) (output string) {
	t.Helper()
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		var exitCode int
		output, exitCode = runStatus(t, "--endpoints", endpoint)
		for _, pattern := range patterns {
			require.Regexp(ct, "(?m)"+pattern, output)
		}
		require.Equal(ct, code, exitCode, output)
	}, timeout, poll)
	return output
}

func TestQuotaFills(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{Args: []string{"--quota-backend-bytes=4000000"}})
		client, endpoint := c.Client(t), c.Endpoints()[0]
		require.NotContains(t, awaitVerdict(t, endpoint, 0, works), "warning")
		for range 120 {
			_, err := client.Put(t.Context(), "k", strings.Repeat("v", 10_000))
			require.NoError(t, err)
		}
		require.NotContains(t, awaitVerdict(t, endpoint, 0, works), "warning", "a burst is no trend")
		time.Sleep(10 * time.Minute) // simulated
		awaitVerdict(t, endpoint, 0, works, `^warning: The history grows without compaction: .* per hour, the quota is full in about \d`)

		var err error
		for err == nil {
			_, err = client.Put(t.Context(), "k", strings.Repeat("v", 200_000))
		}
		require.ErrorIs(t, err, rpctypes.ErrNoSpace)
		output, code := runStatus(t, "--endpoints", endpoint) // at once, before the database has committed the burst
		require.Regexp(t, `\Afailed: Writes are refused: the quota is full on .*\n  next: .*compact \d+`, output)
		require.Equal(t, 1, code)
		last, err := client.Get(t.Context(), "k")
		require.NoError(t, err)
		_, err = client.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())
		require.NoError(t, err)
		awaitVerdict(t, endpoint, 1, `\Afailed: Writes are refused: a NOSPACE alarm is active.*\n  next: .*clears.*disarm`)
		require.NotContains(t, awaitVerdict(t, endpoint, 0, works), "warning")
	})
}

func TestNATSAndBackup(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{Without: []string{"hub2", "lease2"}})
		endpoint := c.Endpoints()[0]
		backup := launch.Start(t, exec.Command(framework.Program(t, "holdfast"), "backup", "run", "--endpoints", c.Endpoints()[1], "--to", t.TempDir()), timeout)
		awaitVerdict(t, endpoint, 0, works, `^nats +nats .* healthy$`, ` backup .* healthy$`)
		require.NoError(t, backup.Signal(syscall.SIGTERM))
		require.Zero(t, backup.ExitCode(t))

		c.Kill(t, "nats", syscall.SIGKILL)
		awaitVerdict(t, endpoint, 1, stillWorks, `^failed: NATS is down`, `^nats +nats .* down .*\n\z`) // the backup's row has gone
		c.Start(t, "nats")
		awaitVerdict(t, endpoint, 0, works, `^nats +nats .* healthy$`)
	})
}

func TestVerdictBesideTheRelease(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{Build: framework.Released})
	c.Kill(t, "s3", syscall.SIGTERM)
	c.Wait(t, "s3")
	c.UseBuild(t, "s3", framework.Program)
	c.Start(t, "s3")
	const threeRows = `HEALTH\ns1 .* healthy\ns2 .* healthy\ns3 .* healthy\n\z`
	for _, name := range []string{"s2", "s3"} {
		awaitVerdict(t, c.ClientURL(name), 0, works, `^ok: 3 of 3 voters`, `^warning: Versions are mixed`, threeRows)
		output, code := runStatus(t, "--endpoints", c.ClientURL(name), "--can-stop=s1", "--wait=30s")
		require.Zero(t, code, output)
	}

	maintenance := pb.NewMaintenanceClient(c.Conn(t, c.ClientURL("s3")))
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
	require.Eventually(t, func() bool {
		_, err := maintenance.Alarm(t.Context(), alarm)
		return err == nil
	}, timeout, poll)
	awaitVerdict(t, c.ClientURL("s2"), 1, `\Afailed: Writes are refused: the quota`)
	awaitVerdict(t, c.ClientURL("s3"), 1, `\Afailed: Writes are refused: a NOSPACE alarm is active`)
	released := exec.CommandContext(t.Context(), framework.Released(t, "holdfast"),
		"status", "--endpoints", c.ClientURL("s3"))
	output, _ := released.Output() // the alarm makes it fail
	require.Contains(t, string(output), "failed: Writes are refused: a NOSPACE alarm is active")
}
