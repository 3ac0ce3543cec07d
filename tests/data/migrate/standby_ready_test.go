package migrate

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const cheapHashes = "--bcrypt-cost=4"

// passwordFile is the path of a file with root's password.
type passwordFile string

func newPasswordFile(t *testing.T, password string) passwordFile {
	t.Helper()
	file := passwordFile(filepath.Join(t.TempDir(), "password"))
	file.write(t, password)
	return file
}

func (f passwordFile) write(t *testing.T, password string) {
	t.Helper()
	require.NoError(t, os.WriteFile(string(f), []byte(password+"\n"), 0o600))
}

func (f passwordFile) flags(prefix string) []string {
	return []string{prefix + "user=root", prefix + "password-file=" + string(f)}
}

func (s *side) changeRootPassword(t *testing.T, password string) {
	t.Helper()
	call(t, s, s.UserChangePassword, &pb.AuthUserChangePasswordRequest{Name: "root", Password: password})
	require.NoError(t, s.login(t, "root", password))
}

func (s *side) awaitLogin(t *testing.T, name, password string) {
	t.Helper()
	await(t, "the password "+password, func() bool { return s.login(t, name, password) == nil })
}

func TestStandbyFollowsANewRootPassword(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		file := newPasswordFile(t, "first")
		m, silence := between(member(t, cheapHashes), member(t), file.flags("--from-")...).overLink(t)
		m.source.enableAuth(t, "first")
		run := m.standby(t, "run")
		run.Await(t, "following the source")
		m.source.changeRootPassword(t, "second")
		run.Await(t, "write the new one to that file")
		file.write(t, "second")
		m.target.awaitLogin(t, "root", "second")

		heal := silence()
		for _, password := range []string{"never copied", "third"} {
			file.write(t, password)
			m.source.changeRootPassword(t, password)
			m.source.fill(t, "k/", 2, largeBytes)
		}
		heal()
		m.target.awaitLogin(t, "root", "third")
		m.awaitRevision(t)

		run.stop(t)
		file.write(t, "fourth")
		m.source.changeRootPassword(t, "fourth")
		m.standby(t, "run").fails(t, "give the old one with --to-user and --to-password-file")
		run = m.standby(t, "run", newPasswordFile(t, "third").flags("--to-")...)
		m.target.awaitLogin(t, "root", "fourth")

		file.write(t, "fifth")
		m.source.changeRootPassword(t, "fifth")
		m.standby(t, "promote", "--yes").succeeds(t)
		run.Await(t, "the old primary is fenced")
	})
}

// With -etcd, this covers etcd 3.4, which has no call that shows these changes.
func TestStandbyCopiesTheAuthOfEtcd(t *testing.T) {
	t.Parallel()
	file := newPasswordFile(t, "first")
	m := between(startEtcd(t, framework.Options{Args: []string{cheapHashes}}), member(t), file.flags("--from-")...)
	primary := m.source
	primary.addUser(t, "root", "first", "root")
	primary.addUser(t, "app", "old", "reader")
	m.runStandby(t)
	call(t, primary, primary.AuthEnable, &pb.AuthEnableRequest{})
	m.target.awaitLogin(t, "app", "old")
	primary.awaitLogin(t, "root", "first")
	call(t, primary, primary.UserChangePassword, &pb.AuthUserChangePasswordRequest{Name: "app", Password: "new"})
	changed := time.Now()
	m.target.awaitLogin(t, "app", "new")
	require.Less(t, time.Since(changed), 45*time.Second, "it must not take the periodic snapshot")
	primary.changeRootPassword(t, "second")
	file.write(t, "second")
	m.target.awaitLogin(t, "root", "second")
	call(t, primary, primary.AuthDisable, &pb.AuthDisableRequest{})
	primary.token = ""
	m.target.token = ""
	m.awaitRevision(t)
}

// The relay makes the primary look like an etcd 3.4 that serves no metrics.
func TestStandbyCopiesAuthWithoutAnAuthRevision(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t, cheapHashes), member(t), "--from-user=root:secret")
		primary := m.source
		primary.addUser(t, "root", "secret", "root")
		primary.addUser(t, "app", "old", "reader")
		const download = 4 * time.Second
		m = m.through(relay(t, primary, func(_ context.Context, p passage) error {
			switch {
			case p.method == "AuthStatus", p.method == "Changes":
				return status.Error(codes.Unimplemented, "unknown method")
			case p.method == "Snapshot" && p.response == nil:
				time.Sleep(download)
			}
			return nil
		}), m.target.Endpoints()[0])
		m.runStandby(t)
		time.Sleep(4 * download)

		call(t, primary, primary.AuthEnable, &pb.AuthEnableRequest{})
		time.Sleep(download)
		require.Greater(t, m.target.lag(t), 2.0, "the lag covers the change")
		time.Sleep(2 * time.Second)
		require.NoError(t, m.target.login(t, "app", "old"))

		primary.awaitLogin(t, "root", "secret")
		call(t, primary, primary.UserChangePassword, &pb.AuthUserChangePasswordRequest{Name: "app", Password: "new"})
		time.Sleep(time.Minute + download + time.Second)
		require.NoError(t, m.target.login(t, "app", "new"))
	})
}

func TestStandbyCatchesUpWithinAnEqualQuota(t *testing.T) {
	t.Parallel()
	for _, forced := range []bool{false, true} {
		sim.Run(t, fmt.Sprint("forced=", forced), func(t *testing.T) {
			options := framework.Options{Args: []string{fmt.Sprint("--quota-backend-bytes=", 8<<20)}}
			m := between(member(t, options.Args...), newSide(t, framework.StandaloneCluster(t, options)))
			rewrite := func() { // 60% of the quota
				for i := range 10 {
					m.source.compact(t, m.source.fill(t, fmt.Sprint(i, "/"), 10, 50_000))
				}
			}
			rewrite()
			m.runStandby(t).stop(t)
			rewrite()
			m.runStandby(t)
			want := m.source.keys(t, 0)
			require.Empty(t, call(t, m.target, m.target.Alarm, &pb.AlarmRequest{}).GetAlarms())
			if forced { // with the alarm that an earlier release has left
				m.source.Kill(t, "s1", syscall.SIGKILL)
				raise := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
				call(t, m.target, m.target.Alarm, raise)
			}
			m.standby(t, "promote", "--force", "--yes").succeeds(t)
			require.Equal(t, want, m.target.keys(t, 0))
			m.target.put(t, "new", "", 0)
		})
	}
}

func TestStandbyOverItsQuotaDoesNotReplaceThePrimary(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t), member(t))
		setQuota := func(bytes int) {
			m.target.Kill(t, "s1", syscall.SIGTERM)
			m.target.Wait(t, "s1")
			m.target.Restart(t, "s1", fmt.Sprint("--quota-backend-bytes=", bytes))
		}
		m.source.fill(t, "k/", 200, 10_000)
		m.runStandby(t)
		setQuota(1 << 20)
		m.source.put(t, "still copied", "", 0)
		m.awaitRevision(t)
		m.target.verdict(t).fails(t, "the quota is full")
		m.standby(t, "promote", "--yes").fails(t, "a larger --quota-backend-bytes", "nothing was changed")
		setQuota(0)
		m.standby(t, "promote", "--yes").succeeds(t)
	})
}
