package undo

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// sites is a primary with a standby. link has the flags of the standby commands.
type sites struct{ primary, standby, link store }

func newSites(t *testing.T) sites {
	t.Helper()
	primary := framework.Standalone(t, framework.Options{})
	standby := framework.Standalone(t, framework.Options{})
	link := store{t: t}.with("--from", primary.Endpoints()[0], "--to", standby.Endpoints()[0])
	return sites{newStore(t, primary), newStore(t, standby), link}
}

// follow runs the standby's copy while work runs, and until it has caught up.
func (s sites) follow(work func()) {
	t := s.link.t
	run := launch.Start(t, s.link.command("standby", "run"), timeout)
	run.Await(t, "following the source")
	work()
	moment()
	require.Equal(t, s.primary.revision(), s.standby.revision())
	require.NoError(t, run.Signal(syscall.SIGTERM))
	require.Zero(t, run.ExitCode(t), run.Output())
}

// moment lets simulated time pass, and returns the middle of that period.
func moment() string {
	const half = 3 * time.Second
	time.Sleep(2 * half)
	return time.Now().Add(-half).Format("2006-01-02T15:04:05.000Z07:00")
}

// restoreAt runs "backup restore --time".
func restoreAt(t *testing.T, code int, bucket, at string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "db")
	return store{t: t}.run(code, "backup", "restore", "--from", bucket, "--time", at, "--output", file)
}

func TestTheTimesInABackupOfAStandby(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := newSites(t)
		bucket := t.TempDir()
		s.primary.put("/app/old", "1")
		var empty, following, outage, promoted string
		s.standby.backUp(bucket, func() {
			empty = moment()
			s.follow(func() { following = moment() })
			s.primary.put("/app/good", "1")
			outage = moment()
			require.Contains(t, restoreAt(t, failed, bucket, outage), "is not in the backup")
			require.Regexp(t, `(?s)No changes.*This standby is \d+\.\d s behind`,
				s.standby.run(failed, "history", "/app/good"))
			require.Contains(t, s.standby.run(partial, "history", "/app/old"), "created /app/old")
			require.Contains(t, s.standby.run(failed, "undo", 2, "--yes"), "on the cluster that it copies")
			s.follow(func() {})
			s.link.run(success, "standby", "promote", "--yes")
			s.standby.put("/app/new", "1")
			promoted = moment()
			s.standby.put("/app/bad", "1")
		}, "--snapshot-interval=2s")

		require.Contains(t, restoreAt(t, success, bucket, following), "Restored revision 2 ")
		require.Contains(t, restoreAt(t, failed, bucket, outage), "cannot place")
		from := s.standby.with("--from", bucket, "--prefix=/app/")
		for _, since := range []string{empty, outage} {
			require.Contains(t, from.run(failed, "undo", "--since", since, "--yes"), "choose a revision")
			s.standby.run(failed, "undo", "--prefix=/app/", "--since", since, "--yes")
		}
		require.Regexp(t, `\n3 +<.* created /app/good`, from.run(success, "history", "--since", outage))
		require.Regexp(t, `"revision":3,"time":"","earliest":""`, s.standby.run(success, "history", "-w", "json"))
		from.run(success, "undo", "--since", promoted, "--yes")
		require.Equal(t, map[string]string{"/app/old": "1", "/app/good": "1", "/app/new": "1"}, s.standby.contents())
	})
}

func TestABackupThatStartsOrStopsWhileItsStandbyLags(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := newSites(t)
		bucket := t.TempDir()
		s.primary.put("/app/old", "1")
		s.follow(func() {})
		s.primary.put("/app/good", "1")
		var outage string
		s.standby.backUp(bucket, func() { outage = moment() })
		s.follow(func() {})
		s.link.run(success, "standby", "promote", "--yes")
		s.standby.backUp(bucket, func() {}, "--snapshot-interval=2s")
		require.Contains(t, restoreAt(t, failed, bucket, outage), "cannot place")
	})
}

func TestTheBackupOfAnOldPrimaryProvesNoLaterTime(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := newSites(t)
		bucket := t.TempDir()
		var before, after string
		s.primary.backUp(bucket, func() {
			s.primary.put("/app/old", "1")
			before = moment()
			s.follow(func() { s.primary.put("/app/later", "1") })
			s.link.run(success, "standby", "promote", "--yes")
			s.standby.put("/app/good", "1")
			after = moment()
			s.primary.liftFence() // the backup then covers that time, as that of an etcd would
		})
		from := s.standby.with("--from", bucket, "--prefix=/app/", "--yes")
		require.Contains(t, from.run(failed, "undo", "--since", after), "may have had later changes")
		from.run(success, "undo", "--since", before)
		require.Equal(t, map[string]string{"/app/old": "1"}, s.standby.contents())
		require.Contains(t, s.primary.run(success, "history"), "created /app/later")
	})
}

func (s store) liftFence() {
	s.t.Helper()
	store{t: s.t}.run(success, "migrate", "abort", "--force", "--from", s.client.Endpoints()[0])
}

func TestTheBackupOfAFencedPrimaryEndsAtTheFence(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const refusal = "is not in the backup"
		const lagging = `the backup is \S+ behind`
		s := newSites(t)
		bucket := t.TempDir()
		var before, after string
		s.primary.backUp(bucket, func() {
			s.follow(func() { s.primary.put("/app/old", "1") })
			before = moment()
			s.link.run(success, "standby", "promote", "--yes")
			after = moment()
		}, "--snapshot-interval=2s")
		require.Contains(t, restoreAt(t, success, bucket, before), "Restored revision 2 ")
		require.Contains(t, restoreAt(t, failed, bucket, after), refusal)

		for _, bucket := range []string{bucket, t.TempDir()} { // a backup that resumes, and a new one
			s.primary.backUp(bucket, func() {
				after = moment()
				require.Regexp(t, lagging, s.primary.run(failed, "status"))
			}, "--snapshot-interval=2s")
			require.Contains(t, restoreAt(t, failed, bucket, after), refusal)
			require.Contains(t, restoreAt(t, success, bucket, "2"), "Restored revision 2 ")
		}

		s.primary.backUp(bucket, func() {
			s.primary.liftFence()
			after = moment()
			require.NotRegexp(t, lagging, s.primary.run(success, "status"))
		}, "--snapshot-interval=2s")
		require.Contains(t, restoreAt(t, success, bucket, after), "Restored revision 2 ")
	})
}

func TestASecondUndoAfterAPromotion(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := newSites(t)
		s.follow(func() {
			s.primary.fill("/many/", 3, 1)
			s.primary.deletePrefix("/many/")
			s.primary.put("/mistake", "1")
			s.primary.run(success, "undo", "last", "--yes")
		})
		s.link.run(success, "standby", "promote", "--yes")
		doubt := fmt.Sprintf("no record of whether revision %d is itself an undo", s.standby.revision())
		require.Contains(t, s.standby.run(failed, "undo", "last", "--yes"), doubt)
		require.Contains(t, s.standby.run(success, "undo", "last", "--dry-run"), doubt)
		require.Empty(t, s.standby.contents())
		s.standby.run(success, "undo", "last", "--prefix=/many/", "--yes") // no undo writes keys in that order
	})
}

func TestAFencedPrimarySaysThatItsHistoryHasEnded(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const note = "This cluster is fenced"
		s := newSites(t)
		s.follow(func() { s.primary.put("/app/a", "good") })
		require.NotContains(t, s.primary.run(success, "history"), note)
		s.link.run(success, "standby", "promote", "--yes")
		s.standby.put("/app/a", "bad")

		require.Contains(t, s.primary.run(success, "history", "/app/a"), note)
		require.Contains(t, s.primary.run(success, "history"), note)
		require.Contains(t, s.primary.run(success, "diff", "/app/a", "--since=2"), note)
		require.Contains(t, s.primary.run(failed, "undo", "/app/a", "--since=2", "--yes"), "on the new primary")
		require.NotContains(t, s.standby.run(success, "history"), note)
	})
}
